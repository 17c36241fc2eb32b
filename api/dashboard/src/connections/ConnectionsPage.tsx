import { Alert, Button, Stack, Table, Text, Title } from '@mantine/core';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { exchange, read, type Schemas } from '../api/request';
import { useEditable } from '../frame/settings';
import { confirm } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { duration, plural } from '../ui/format';
import { ListTable } from '../ui/ListTable';
import { PageHeader } from '../ui/PageHeader';
import { ConnectPanel } from './ConnectPanel';

type ConnectionList = Schemas['ConnectionList'];

const PATH = '/admin/connections';

const connections = queryOptions({
  queryKey: ['postgres connections'],
  queryFn: ({ signal }) => read<ConnectionList>(PATH, signal),
  refetchInterval: 2_000,
  // An unchanged list is rendered again, because the durations grow.
  structuralSharing: false,
});

/** How to connect, which PostgreSQL clients are connected, and who blocks whom. */
export function ConnectionsPage() {
  const { data, error } = useQuery(connections);
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Connections"
        description="Apps, psql, drivers and ORMs can connect to any node."
      />
      {error && <Failure error={error} />}
      {data && <ConnectPanel list={data} />}
      {data && data.unreachable_nodes.length > 0 && (
        <Alert color="orange">
          The PostgreSQL hosts and connections on this page omit the nodes that did not respond:{' '}
          {data.unreachable_nodes.join(', ')}.
        </Alert>
      )}
      {data && <Title order={2}>PostgreSQL connections</Title>}
      {data?.connections.length === 0 && (
        <Empty title="No connections">
          Connected clients appear here, with the locks that they wait for.
        </Empty>
      )}
      {data && <ConnectionTable all={data.connections} />}
    </Stack>
  );
}

function ConnectionTable({ all }: { all: ConnectionList['connections'] }) {
  const editable = useEditable('settings');
  const rows = all.map((connection) => {
    const waiters = all.filter(({ blocked_by }) => blocked_by.includes(connection.pid));
    return { ...connection, blocks: waiters.map(({ pid }) => pid) };
  });
  rows.sort(
    (a, b) => b.blocks.length - a.blocks.length || b.blocked_by.length - a.blocked_by.length,
  );
  const terminate = (pid: number) =>
    confirm({
      title: `Terminate connection ${pid}?`,
      text: 'Its open transaction is rolled back, and its locks are released.',
      action: 'Terminate',
      message: `Terminated connection ${pid}`,
      work: () => exchange('DELETE', `${PATH}/${pid}`),
    });
  return (
    <ListTable headers={['PID', 'Node', 'Client', 'State', 'Last statement', '']} minWidth={820}>
      {rows.map((row) => (
        <Table.Tr key={row.pid}>
          <Table.Td>{row.pid}</Table.Td>
          <Table.Td>{row.node}</Table.Td>
          <Table.Td className="wrap">
            {row.user}
            <Text size="xs" c="dimmed">
              {row.application_name} {row.client_address}
            </Text>
          </Table.Td>
          <Table.Td>
            {row.state} for {duration(Math.max(0, Date.now() - row.state_changed_ms))}
            {row.rows_received ? <div>{plural(row.rows_received, 'row')} received</div> : null}
            {row.rows_written ? <div>{plural(row.rows_written, 'row')} written</div> : null}
            {row.blocks.length > 0 && <div className="failure">Blocks {row.blocks.join(', ')}</div>}
            {row.blocked_by.length > 0 && (
              <div className="warning">Waits for {row.blocked_by.join(', ')}</div>
            )}
          </Table.Td>
          <Table.Td className="cut" maw={360} title={row.query}>
            <code>{row.query}</code>
          </Table.Td>
          <Table.Td className="number">
            {editable && (
              <Button
                size="compact-xs"
                variant="default"
                aria-label={`Terminate ${row.pid}`}
                onClick={() => terminate(row.pid)}
              >
                Terminate
              </Button>
            )}
          </Table.Td>
        </Table.Tr>
      ))}
    </ListTable>
  );
}
