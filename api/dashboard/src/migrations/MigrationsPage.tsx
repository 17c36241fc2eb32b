import { Badge, Drawer, Loader, Stack, Table, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useAccess } from '../api/account';
import { Code } from '../ui/Code';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { duration, time } from '../ui/format';
import { ListTable } from '../ui/ListTable';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { CurrentMigration, MigrationFailure } from './CurrentMigration';
import { type HistoryEntry, listHistory } from './history';
import { migrationSql, migrations } from './migrations';

const route = getRouteApi('/migrations');

const COLORS: Record<HistoryEntry['state'], string> = {
  Applied: 'green',
  'Marked as applied': 'gray',
  Unfinished: 'orange',
  Failed: 'red',
  Reverted: 'gray',
};

const describeAuthor = ({ run }: HistoryEntry) => (run ? (run.author ?? 'Service key') : '–');

export function MigrationsPage() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const { data, error } = useQuery({
    ...migrations,
    refetchInterval: ({ state }) => (state.data?.current ? 1_000 : 5_000),
  });
  const entries = data ? listHistory(data) : [];
  const opened = entries.find(({ version }) => version === search.version);
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Migrations"
        description="The SQL files that have run on this database, newest first."
      />
      <Failure error={error} />
      {data?.current && (
        <CurrentMigration
          progress={data.current}
          run={entries.find(({ state }) => state === 'Unfinished')?.run}
        />
      )}
      {data && entries.length === 0 && (
        <Empty title="No migrations yet">
          Create a file with <code>aerodb migration new NAME</code>, and apply it with{' '}
          <code>aerodb migration up</code>.
        </Empty>
      )}
      <ListTable
        headers={['Version', 'Name', 'Status', 'Time', 'Duration', 'Author']}
        minWidth={800}
      >
        {entries.map((entry) => (
          <Table.Tr key={entry.version}>
            <Table.Td>
              <PageLink size="sm" to="/migrations" search={{ version: entry.version }}>
                {entry.version}
              </PageLink>
            </Table.Td>
            <Table.Td className="wrap">{entry.name}</Table.Td>
            <Table.Td>
              <Badge size="sm" variant="light" tt="none" color={COLORS[entry.state]}>
                {entry.state}
              </Badge>
            </Table.Td>
            <Table.Td>{time(entry.at)}</Table.Td>
            <Table.Td>{duration(entry.run?.duration_ms)}</Table.Td>
            <Table.Td>{describeAuthor(entry)}</Table.Td>
          </Table.Tr>
        ))}
      </ListTable>
      {opened && (
        <Drawer
          opened
          position="right"
          size="xl"
          title={`Migration ${opened.version}`}
          onClose={() => navigate({ search: {} })}
          closeButtonProps={{ 'aria-label': 'Close' }}
        >
          <MigrationDetails entry={opened} />
        </Drawer>
      )}
    </Stack>
  );
}

function MigrationDetails({ entry }: { entry: HistoryEntry }) {
  const { run } = entry;
  const { data: sql, error } = useQuery(migrationSql(entry.version, run?.started_at_ms));
  const isRedacted = useAccess('sql') !== 'write';
  // Redaction can remove lines.
  const line = isRedacted ? undefined : sql?.split('\n')[(run?.failure?.line ?? 0) - 1];
  const facts = [entry.name, entry.state, time(entry.at), run && describeAuthor(entry)];
  return (
    <Stack>
      <Text size="sm" className="wrap">
        {facts.filter(Boolean).join(' · ')}
      </Text>
      <MigrationFailure run={run} source={line} />
      {entry.state === 'Failed' && (
        <Text size="sm">It was rolled back. Fix the cause and apply it again.</Text>
      )}
      <Failure error={error} />
      {sql === undefined && !error && <Loader size="sm" />}
      {sql && <Code text={sql} label="SQL of the migration" maxHeight="70dvh" />}
      <Text size="sm" c="dimmed">
        {sql === '' &&
          (run && isRedacted
            ? 'Only owners and developers see this SQL. '
            : 'The SQL of this migration was not kept. ')}
        {run?.is_truncated && 'Only the start of this large file was kept. '}
        {sql && isRedacted && 'Only owners and developers see literals and comments.'}
      </Text>
    </Stack>
  );
}
