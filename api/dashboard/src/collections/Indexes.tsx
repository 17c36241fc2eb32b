import { ActionIcon, Badge, Progress, Stack, Table, Text } from '@mantine/core';
import { modals } from '@mantine/modals';
import { IconTrash } from '@tabler/icons-react';
import { useQueryClient } from '@tanstack/react-query';
import type { Collection, Index, Stats } from '../api/queries';
import { step, write } from '../api/request';
import { bytes, count, duration, plural } from '../ui/format';
import { done, failed } from '../ui/notify';
import { contentOf, isForSearches } from './indexKinds';
import { NewIndex } from './NewIndex';

/** The indexes of a collection, with their size and use. */
export function Indexes(props: {
  collection: Collection;
  stats: Stats | undefined;
  editable: boolean;
}) {
  const { collection, stats, editable } = props;
  const client = useQueryClient();
  const path = `/admin/collections/${step(collection.name)}/indexes`;
  const reload = () => client.invalidateQueries({ queryKey: ['collections', collection.name] });

  const drop = ({ name, text }: Index) =>
    modals.openConfirmModal({
      title: `Drop the index ${name}?`,
      children: (
        <Text size="sm">
          {text
            ? 'Searches across all fields require a full-text index, and other searches will scan more documents.'
            : 'Queries that use this index will scan more documents.'}{' '}
          You can recreate it later.
        </Text>
      ),
      labels: { confirm: 'Drop', cancel: 'Cancel' },
      confirmProps: { color: 'red.9' },
      onConfirm: async () => {
        try {
          await write('DELETE', `${path}/${step(name)}`);
          done(`Dropped ${name}`);
          await reload();
        } catch (error) {
          failed(error, 'Could not drop the index');
        }
      },
    });

  const indexes = stats?.indexes ?? [];
  return (
    <Stack>
      {indexes.length > 0 && (
        <Table.ScrollContainer minWidth={700} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Fields</Table.Th>
                <Table.Th>State</Table.Th>
                <Table.Th className="number">Entries</Table.Th>
                <Table.Th className="number">Size</Table.Th>
                <Table.Th className="number">Uses on this node</Table.Th>
                <Table.Td />
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {indexes.map((index) => (
                <Table.Tr key={index.name}>
                  <Table.Td>{index.name}</Table.Td>
                  <Table.Td style={{ whiteSpace: 'nowrap' }}>
                    {contentOf(index)} <Marks index={index} />
                  </Table.Td>
                  <Table.Td>
                    <IndexState index={index} />
                  </Table.Td>
                  <Table.Td className="number">{count(index.entries)}</Table.Td>
                  <Table.Td className="number">{bytes(index.bytes)}</Table.Td>
                  <Table.Td className="number">{count(index.uses)}</Table.Td>
                  <Table.Td className="number">
                    {editable && !index.reference && (
                      <ActionIcon
                        size="sm"
                        variant="subtle"
                        color="gray"
                        onClick={() => drop(index)}
                        aria-label={`Drop ${index.name}`}
                      >
                        <IconTrash size={14} />
                      </ActionIcon>
                    )}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {stats && indexes.length === 0 && (
        <Text size="sm" c="dimmed">
          No indexes yet. Queries scan every document, which is fine for a few thousand documents.
        </Text>
      )}
      {editable && <NewIndex collection={collection.name} onCreated={reload} />}
    </Stack>
  );
}

function Marks({ index }: { index: Index }) {
  const { text, vector } = index;
  const marks = [
    text?.language,
    vector && plural(vector.dimensions, 'number'),
    vector?.distance,
    index.unique && 'unique',
    index.filter && 'partial',
    index.reference && `references ${index.reference.collection}`,
    index.ttl_seconds != null && `TTL: ${duration(index.ttl_seconds * 1000)}`,
  ].filter(Boolean);
  return marks.map((mark) => (
    <Badge key={String(mark)} size="sm" variant="default" tt="none" mr={4}>
      {mark}
    </Badge>
  ));
}

export function IndexState({ index }: { index: Index }) {
  if (index.state === 'failed') return <Text size="sm">failed: {index.failure}</Text>;
  const { replacement } = index;
  if (replacement?.state === 'failed') {
    const fault = isForSearches(index) ? 'the rebuild failed' : 'it compares timestamps as strings';
    return (
      <Text size="sm">
        ready, but {fault}: {replacement.failure}
      </Text>
    );
  }
  if (replacement) return 'ready, rebuilding';
  if (index.state === 'ready') return 'ready';
  const part = Math.round((index.progress ?? 0) * 100);
  return <Progress value={part} w={90} aria-label={`Index build ${part}% complete`} />;
}
