import { Anchor, Group, Text } from '@mantine/core';
import type { ReactNode } from 'react';

/** Says what the table is limited to or ordered by, and leads back to all documents. */
export function ViewNote(props: {
  children: ReactNode;
  /** The whole text of a name in the note that may be too long for it: it stays on one line. */
  long?: string;
  end: string;
  onEnd: () => void;
}) {
  return (
    <Group
      gap="xs"
      px="sm"
      py={6}
      role="note"
      style={{ background: 'var(--mark)', borderRadius: 6 }}
    >
      <Text size="sm" flex={1} className={props.long ? 'cut' : ''} title={props.long}>
        {props.children}
      </Text>
      <Anchor
        component="button"
        type="button"
        size="sm"
        c="inherit"
        underline="always"
        onClick={props.onEnd}
      >
        {props.end}
      </Anchor>
    </Group>
  );
}
