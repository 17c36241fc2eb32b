import { Badge, Loader, Stack, Table, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { definitions } from '../sql/sql';
import { Failure } from '../ui/Failure';

/** The columns and checks of a table that SQL created. */
export function SqlColumns({ collection }: { collection: string }) {
  const { data, error } = useQuery(definitions);
  const table = data?.tables.find((found) => found.collection === collection);
  if (!table) return error ? <Failure error={error} /> : <Loader size="sm" />;
  return (
    <Stack gap="xs">
      <Table.ScrollContainer minWidth={520} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Column</Table.Th>
              <Table.Th>Type</Table.Th>
              <Table.Th>Nullable</Table.Th>
              <Table.Th>Default</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {table.columns.map(({ name, type, not_null, source, expression }) => (
              <Table.Tr key={name}>
                <Table.Td>
                  {name}{' '}
                  {table.primary_key.includes(name) && (
                    <Badge size="sm" variant="default" tt="none">
                      primary key
                    </Badge>
                  )}
                </Table.Td>
                <Table.Td>{type}</Table.Td>
                <Table.Td>{not_null ? 'No' : 'Yes'}</Table.Td>
                <Table.Td>
                  {source === 'identity' && 'identity'}
                  {source === 'generated' && 'generated as '}
                  {source !== 'identity' && expression && <code>{expression}</code>}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {table.checks.length > 0 && <Title order={2}>Checks</Title>}
      {table.checks.map(({ name, expression }) => (
        <Text key={name} size="sm" style={{ overflowWrap: 'anywhere' }}>
          {name}: <code>{expression}</code>
        </Text>
      ))}
    </Stack>
  );
}
