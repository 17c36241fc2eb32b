import { Alert, Button, Group, Stack, Table, Text, Title } from '@mantine/core';
import { IconBulb } from '@tabler/icons-react';
import { keepPreviousData, useQuery, useQueryClient } from '@tanstack/react-query';
import { isObject, type JsonObject, stringify } from '../api/json';
import { stats as statsQuery } from '../api/queries';
import { exchange, step, write } from '../api/request';
import { useEditable } from '../frame/settings';
import { count } from '../ui/format';
import { done, failed } from '../ui/notify';
import { type Explanation, inWords, suggest } from './suggest';

/** How a query is answered, and the index that would help. */
export function Explain({ collection, query }: { collection: string; query: JsonObject }) {
  const client = useQueryClient();
  const editable = useEditable('collections');
  const { data: stats } = useQuery(statsQuery(collection));
  const { data } = useQuery({
    queryKey: [
      'explain',
      collection,
      stringify(query),
      stats?.indexes.map(({ state }) => state).join(),
    ],
    queryFn: ({ signal }) =>
      exchange<Explanation>(
        'POST',
        `/api/${step(collection)}/explain`,
        { ...query, analyze: true },
        {},
        signal,
      ),
    placeholderData: keepPreviousData,
  });
  if (!data) return null;
  const filter = isObject(query.filter) ? query.filter : {};
  const order = typeof query.order === 'string' && !query.group_by ? query.order : undefined;
  const fields = suggest(filter, order, data, stats);

  async function create() {
    if (!fields) return;
    const name = fields
      .map(({ path }) => path.replaceAll(/\W/g, '_'))
      .join('_')
      .slice(0, 64);
    try {
      const wanted = fields.map(({ path, order }): JsonObject => ({ path, order }));
      await write('POST', `/admin/collections/${step(collection)}/indexes`, {
        name,
        fields: wanted,
      });
      done(`Building the index ${name}`);
      await client.invalidateQueries({ queryKey: ['collections', collection] });
    } catch (error) {
      failed(error, 'Could not create the index');
    }
  }

  return (
    <Stack className="card" p="sm" gap="xs" component="section">
      <Title order={2}>Query plan</Title>
      <Text size="sm">{inWords(data, stats?.documents).join(' ')}</Text>
      {fields && (
        <Alert color="blue" icon={<IconBulb size={18} />}>
          <Group justify="space-between">
            <Text size="sm">
              An index on{' '}
              {fields.map(({ path, order }) => path + (order === 'desc' ? ' ↓' : '')).join(', ')}{' '}
              would scan far fewer documents.
            </Text>
            {editable && (
              <Button size="compact-sm" onClick={create}>
                Create index
              </Button>
            )}
          </Group>
        </Alert>
      )}
      <Table.ScrollContainer minWidth={500}>
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Access path</Table.Th>
              <Table.Th className="number">Rows</Table.Th>
              <Table.Th className="number">Cost</Table.Th>
              <Table.Th>Reason</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {data.candidates.map((way) => (
              <Table.Tr key={`${way.access} ${way.index} ${way.ways}`} fw={way.chosen ? 600 : 400}>
                <Table.Td>
                  {[way.access, way.index, way.ways?.join(', ')].filter(Boolean).join(' ')}
                </Table.Td>
                <Table.Td className="number">{count(way.rows)}</Table.Td>
                <Table.Td className="number">{way.cost == null ? '–' : count(way.cost)}</Table.Td>
                <Table.Td>{way.reason}</Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
    </Stack>
  );
}
