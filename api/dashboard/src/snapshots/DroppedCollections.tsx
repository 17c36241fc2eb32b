import { Button, Group, Stack, Text, Title } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { collections } from '../api/queries';
import { useEditable } from '../frame/settings';
import { confirm } from '../ui/confirm';
import { time } from '../ui/format';
import { type Dropped, dropped } from './dropped';
import { restore, type Snapshot } from './snapshots';

/** Collections that were dropped and can come back, each with a button; nothing without any. */
export function DroppedCollections({ snapshots }: { snapshots: Snapshot[] }) {
  const client = useQueryClient();
  const editable = useEditable('collections');
  const { data: present } = useQuery(collections);
  if (!present) return null;
  const found = dropped(
    snapshots,
    present.map(({ name }) => name),
  );
  if (found.length === 0) return null;

  const ask = ({ collection, snapshot }: Dropped) =>
    confirm({
      title: `Recover ${collection}?`,
      text: `Its documents, indexes and policies are restored as of ${time(snapshot.created_at)}.`,
      action: 'Recover',
      message: `Recovered ${collection}`,
      harmless: true,
      work: async () => {
        await restore(snapshot.name, [collection]);
        await client.invalidateQueries();
      },
    });

  return (
    <Stack className="card" p="sm" gap="xs" component="section" aria-labelledby="dropped">
      <Title order={2} id="dropped">
        Dropped collections
      </Title>
      {found.map((one) => (
        <Group key={one.collection} justify="space-between">
          <div>
            <Text size="sm" fw={500}>
              {one.collection}
            </Text>
            <Text size="sm" c="dimmed">
              as of {time(one.snapshot.created_at)}
              {one.snapshot.until && `, recoverable until ${time(one.snapshot.until)}`}
            </Text>
          </div>
          {editable && (
            <Button size="xs" onClick={() => ask(one)} aria-label={`Recover ${one.collection}`}>
              Recover
            </Button>
          )}
        </Group>
      ))}
    </Stack>
  );
}
