import { ActionIcon, Stack, Table, Text } from '@mantine/core';
import { IconTrash } from '@tabler/icons-react';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import type { Collection } from '../api/queries';
import { step, write } from '../api/request';
import { Failure } from '../ui/Failure';
import { done } from '../ui/notify';
import { NewReference, ON_DELETE } from './NewReference';

/** Fields that hold ids of documents of other collections. */
export function References({
  collection,
  editable,
}: {
  collection: Collection;
  editable: boolean;
}) {
  const client = useQueryClient();
  const [error, setError] = useState<unknown>(null);
  const there = collection.references ?? [];
  const kept = there.map(
    ({ field, collection, on_delete }): JsonObject => ({ field, collection, on_delete }),
  );

  async function set(references: JsonObject[], message: string) {
    setError(null);
    try {
      await write('PATCH', `/admin/collections/${step(collection.name)}`, { references });
      done(message);
      await client.invalidateQueries({ queryKey: ['collections'] });
      return true;
    } catch (failure) {
      setError(failure);
      return false;
    }
  }

  return (
    <Stack>
      {there.length > 0 ? (
        <Table.ScrollContainer minWidth={520} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Field</Table.Th>
                <Table.Th>References</Table.Th>
                <Table.Th>On delete</Table.Th>
                <Table.Th>State</Table.Th>
                <Table.Td />
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {there.map((reference, index) => (
                <Table.Tr key={reference.field}>
                  <Table.Td>{reference.field}</Table.Td>
                  <Table.Td>{reference.collection}</Table.Td>
                  <Table.Td>
                    {ON_DELETE.find(({ value }) => value === reference.on_delete)?.label}
                  </Table.Td>
                  <Table.Td>
                    {reference.state}
                    {reference.failure && `: ${reference.failure}`}
                  </Table.Td>
                  <Table.Td className="number">
                    {editable && (
                      <ActionIcon
                        size="sm"
                        variant="subtle"
                        color="gray"
                        aria-label={`Remove the reference ${reference.field}`}
                        onClick={() =>
                          set(
                            kept.toSpliced(index, 1),
                            `Removed the reference on ${reference.field}`,
                          )
                        }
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
      ) : (
        <Text size="sm" c="dimmed">
          No fields reference another collection.
        </Text>
      )}
      {editable && (
        <NewReference
          collection={collection}
          onAdd={(made) => set([...kept, made], `${made.field} now references ${made.collection}`)}
        />
      )}
      {error !== null && <Failure error={error} title="Could not update" />}
    </Stack>
  );
}
