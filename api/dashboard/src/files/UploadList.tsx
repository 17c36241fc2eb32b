import { ActionIcon, Button, Group, Progress, Stack, Text } from '@mantine/core';
import { IconX } from '@tabler/icons-react';
import { bytes, plural } from '../ui/format';
import { clear, drop, retry, useUploads } from './uploads';

/** Uploads that are shown one by one. */
const SHOWN_MAX = 8;

/** Uploads of this tab, with their progress. */
export function UploadList() {
  const all = useUploads();
  if (all.length === 0) return null;
  const done = all.filter(({ state }) => state === 'done').length;
  const shown = all.filter(({ state }) => state !== 'done').slice(0, SHOWN_MAX);
  return (
    <Stack className="card" p="sm" gap={6} role="status" aria-label="Uploads">
      <Group justify="space-between">
        <Text size="sm">
          {done} of {plural(all.length, 'file')} uploaded
        </Text>
        {done > 0 && (
          <Button size="compact-xs" variant="default" onClick={clear}>
            Clear
          </Button>
        )}
      </Group>
      {shown.map((one) => (
        <Group key={one.id} gap="xs" wrap="nowrap">
          <Text size="sm" className="cut" w="40%" maw={240} title={one.name}>
            {one.name}
          </Text>
          {one.state === 'failed' ? (
            <>
              <Text size="sm" className="failure" flex={1} style={{ overflowWrap: 'anywhere' }}>
                {one.error}
              </Text>
              <Button size="compact-xs" variant="default" onClick={() => retry(one.id)}>
                Retry
              </Button>
            </>
          ) : (
            <>
              <Progress
                flex={1}
                value={(100 * one.sent) / Math.max(one.size, 1)}
                aria-label={`Upload progress of ${one.name}`}
              />
              <Text size="xs" c="dimmed" w={70} className="number">
                {bytes(one.size)}
              </Text>
            </>
          )}
          <ActionIcon
            size="sm"
            variant="subtle"
            color="gray"
            onClick={() => drop(one.id)}
            aria-label={`Stop ${one.name}`}
          >
            <IconX size={14} />
          </ActionIcon>
        </Group>
      ))}
    </Stack>
  );
}
