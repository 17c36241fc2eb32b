import { Anchor, Group, Text } from '@mantine/core';
import type { Draft } from '../api/drafts';
import { moment } from './format';

export type ShownDraft = Pick<
  Draft<unknown>,
  'restoredAt' | 'discard' | 'other' | 'takeOther' | 'isUnkept'
>;

/** Says that a form shows what was typed before, with the way back. */
export function DraftNotice({ draft }: { draft: ShownDraft }) {
  const { restoredAt, discard, other, takeOther, isUnkept } = draft;
  if (restoredAt === undefined && !other && !isUnkept) return null;
  return (
    <Group gap="xs" role="status" fz="sm">
      {restoredAt !== undefined && (
        <>
          <Text size="sm" c="dimmed">
            Restored your draft, saved {moment(restoredAt)}
          </Text>
          <Anchor component="button" type="button" size="sm" onClick={discard}>
            Discard
          </Anchor>
        </>
      )}
      {other && (
        <>
          <Text size="sm" className="warning">
            Another tab has a different draft, saved {moment(other.at)}
          </Text>
          <Anchor component="button" type="button" size="sm" onClick={takeOther}>
            Use that draft
          </Anchor>
        </>
      )}
      {isUnkept && (
        <Text size="sm" className="warning">
          Browser storage is full, so this draft cannot be stored. Save your changes before you
          close the page.
        </Text>
      )}
    </Group>
  );
}
