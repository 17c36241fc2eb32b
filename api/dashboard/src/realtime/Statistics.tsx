import { SimpleGrid, Stack, Table, Text } from '@mantine/core';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { read } from '../api/request';
import { MetricChart } from '../telemetry/MetricChart';
import { Failure } from '../ui/Failure';
import { count } from '../ui/format';
import { StatTiles } from '../ui/StatTiles';

const COLUMNS = [
  ['connections', 'Connections'],
  ['channels', 'Channels'],
  ['members', 'Members'],
  ['messages_sent', 'From clients'],
  ['messages_received', 'From other nodes'],
  ['messages_missed', 'Missed'],
] as const;

type Counters = Partial<Record<(typeof COLUMNS)[number][0], number>>;

interface RealtimeStats {
  nodes: Record<string, Counters>;
  total: Counters;
  unanswered: number[];
}

const statistics = queryOptions({
  queryKey: ['realtime', 'stats'],
  queryFn: ({ signal }) => read<RealtimeStats>('/admin/realtime/stats', signal),
  refetchInterval: 3_000,
});

const formatCount = (value: number | undefined) => (value === undefined ? '–' : count(value));

/** Connections and message counts of each node, and their history. */
export function Statistics() {
  const { data, error } = useQuery(statistics);
  const total = data?.total ?? {};
  return (
    <Stack>
      <Failure error={error} />
      <StatTiles
        tiles={[
          { name: 'Connections', value: formatCount(total.connections), about: 'open now' },
          {
            name: 'Channel members',
            value: formatCount(total.members),
            about: 'across all channels',
          },
          {
            name: 'Messages sent',
            value: formatCount(total.messages_sent),
            about: 'by clients to channels',
          },
          {
            name: 'Messages missed',
            value: formatCount(total.messages_missed),
            about: 'by slow clients',
            isFailure: Boolean(total.messages_missed),
          },
        ]}
      />
      <SimpleGrid cols={{ base: 1, md: 2 }} spacing="sm">
        <MetricChart
          title="Connections"
          unit=""
          lines={[
            {
              question: { metric: 'aerodb_realtime_connections', by: ['node'] },
              name: ({ node }) => `node ${node}`,
            },
          ]}
        />
        <MetricChart
          title="WebSocket messages"
          unit="/s"
          lines={[
            {
              question: {
                metric: 'aerodb_realtime_messages_total',
                function: 'rate',
                by: ['direction'],
              },
              name: ({ direction }) => (direction === 'in' ? 'received' : 'sent'),
            },
          ]}
        />
      </SimpleGrid>
      <Table.ScrollContainer minWidth={640} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Node</Table.Th>
              {COLUMNS.map(([key, label]) => (
                <Table.Th key={key} className="number">
                  {label}
                </Table.Th>
              ))}
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {Object.entries(data?.nodes ?? {}).map(([node, counters]) => (
              <Table.Tr key={node}>
                <Table.Td>Node {node}</Table.Td>
                {COLUMNS.map(([key]) => (
                  <Table.Td key={key} className="number">
                    {formatCount(counters[key])}
                  </Table.Td>
                ))}
              </Table.Tr>
            ))}
            {data?.unanswered.map((node) => (
              <Table.Tr key={node}>
                <Table.Td>Node {node}</Table.Td>
                <Table.Td colSpan={COLUMNS.length} className="warning">
                  Not responding, and not included in the totals
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      <Text size="xs" c="dimmed">
        Each node counts messages since it started. A channel counts on every node where it has
        members.
      </Text>
    </Stack>
  );
}
