import { Group, Stack, Text } from '@mantine/core';
import type { ReactNode } from 'react';

/** An empty state: what belongs here, and the next step. */
export function Empty(props: { title: string; children?: ReactNode; action?: ReactNode }) {
  return (
    <Stack className="card empty" px="lg" py={40} gap={6} align="center" ta="center">
      <Text fw={600}>{props.title}</Text>
      <Text size="sm" c="dimmed" component="div" maw={520}>
        {props.children}
      </Text>
      {props.action && (
        <Group gap="xs" mt="xs" justify="center">
          {props.action}
        </Group>
      )}
    </Stack>
  );
}
