import { SimpleGrid, Stack, Table, Text, Title } from '@mantine/core';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { read, type Schemas } from '../api/request';
import { bytes, count } from '../ui/format';
import { PageLink } from '../ui/PageLink';

const diskUse = queryOptions({
  queryKey: ['disk-use'],
  queryFn: ({ signal }) => read<Schemas['DiskUse']>('/admin/disk-use', signal),
  refetchInterval: 30_000,
});

const PARTS: [keyof Schemas['DirectoryUse'], string][] = [
  ['rows_bytes', 'Rows'],
  ['indexes_bytes', 'Indexes'],
  ['history_bytes', 'History'],
  ['snapshots_bytes', 'Snapshots'],
  ['dropped_bytes', 'Dropped tables'],
  ['reclaimable_bytes', 'Awaiting compaction'],
  ['log_bytes', 'Raft log'],
  ['files_bytes', 'Files'],
  ['copies_bytes', 'Backups and transfers'],
  ['reserve_bytes', 'Reserve'],
  ['other_bytes', 'Other'],
  ['total_bytes', 'Total'],
];

/** What the node's data directory holds. */
function DirectoryParts({ report }: { report: Schemas['DiskUse'] }) {
  const dropped = report.dropped.map(
    (table) => `${table.name} (${bytes(table.bytes + table.history_bytes)})`,
  );
  return (
    <Stack gap="xs" px="sm" pb="sm">
      <Text size="sm" c="dimmed">
        The data directory of node {report.node}, after compression
      </Text>
      <SimpleGrid cols={{ base: 2, sm: 4, lg: 6 }}>
        {PARTS.map(([part, label]) => (
          <div key={part}>
            <Text size="xs" c="dimmed">
              {label}
            </Text>
            <Text>{bytes(report.directory[part])}</Text>
          </div>
        ))}
      </SimpleGrid>
      {dropped.length > 0 && (
        <Text size="sm">Snapshots keep these dropped tables: {dropped.join(', ')}</Text>
      )}
    </Stack>
  );
}

/** What takes the space on the node's disk, and which indexes answer no query. */
export function DiskUse() {
  const { data } = useQuery(diskUse);
  if (!data) return null;
  return (
    <Stack className="card" gap={0} component="section" aria-label="Disk usage">
      <Title order={2} p="sm">
        Disk usage
      </Title>
      <DirectoryParts report={data} />
      <Table.ScrollContainer minWidth={640}>
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Table or collection</Table.Th>
              <Table.Th className="number">Rows or documents</Table.Th>
              <Table.Th className="number">Data</Table.Th>
              <Table.Th className="number">History</Table.Th>
              <Table.Th className="number">Indexes</Table.Th>
              <Table.Th>Indexes unused since startup</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {data.items.map(({ name, documents, indexes, ...sizes }) => {
              const unused = indexes.filter(({ uses, is_constraint }) => !uses && !is_constraint);
              // Uses at a node that does not answer are unknown.
              const names =
                data.unanswered.length > 0
                  ? '–'
                  : unused.map((index) => `${index.name} (${bytes(index.bytes)})`).join(', ');
              return (
                <Table.Tr key={name}>
                  <Table.Td>
                    <PageLink
                      size="sm"
                      to="/collections/$collection"
                      params={{ collection: name }}
                      search={{ tab: 'indexes' }}
                    >
                      {name}
                    </PageLink>
                  </Table.Td>
                  <Table.Td className="number">{count(documents)}</Table.Td>
                  <Table.Td className="number">{bytes(sizes.bytes)}</Table.Td>
                  <Table.Td className="number">{bytes(sizes.history_bytes)}</Table.Td>
                  <Table.Td className="number">
                    {bytes(indexes.reduce((all, index) => all + index.bytes, 0))}
                  </Table.Td>
                  <Table.Td>
                    <Text size="sm" c={unused.length > 0 ? undefined : 'dimmed'}>
                      {names || 'none'}
                    </Text>
                  </Table.Td>
                </Table.Tr>
              );
            })}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
    </Stack>
  );
}
