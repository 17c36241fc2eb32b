import { Badge, Group, Stack, Text } from '@mantine/core';
import type { SqlNotice } from './sql';

/** Messages from `RAISE`, and about definitions. */
export function Notices({ notices }: { notices: SqlNotice[] }) {
  if (notices.length === 0) return null;
  return (
    <Stack gap={6} role="list" aria-label="Notices">
      {notices.map(({ level, message }, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: notices can repeat
        <Group key={index} role="listitem" gap="xs" wrap="nowrap" align="baseline">
          <Badge
            size="sm"
            variant="light"
            tt="none"
            color={level === 'warning' ? 'orange' : 'blue'}
            style={{ flexShrink: 0 }}
          >
            {level}
          </Badge>
          <Text size="sm" style={{ overflowWrap: 'anywhere' }}>
            {message}
          </Text>
        </Group>
      ))}
    </Stack>
  );
}
