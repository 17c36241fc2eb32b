import { Button, Group, Loader, Select, Stack, Text } from '@mantine/core';
import { useInfiniteQuery, useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { cluster } from '../api/queries';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { usePeriod } from '../telemetry/period';
import { type LogRecord, records } from '../telemetry/records';
import { SearchedTo } from '../telemetry/SearchedTo';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { LogLevel } from './LogLevel';

const route = getRouteApi('/logs');
const LEVELS = ['debug', 'info', 'warn', 'error'];
const NAMES = [
  'request',
  'function',
  'node_started',
  'node_stopped',
  'leader_elected',
  'leader_promoted',
  'members_changing',
  'snapshot_built',
  'snapshot_installed',
  'aerodb_raft',
  'aerodb_api',
];
const CLASSES: Record<string, string> = { warn: 'warning', error: 'failure' };

/** What all nodes and functions say, the newest first. New records appear by themselves. */
export function LogsPage() {
  const { level, name, node, text } = route.useSearch();
  const navigate = route.useNavigate();
  const [period] = usePeriod();
  const { data: topology } = useQuery(cluster);
  const { data, error, hasNextPage, fetchNextPage, isFetchingNextPage } = useInfiniteQuery(
    records({ level, name, node, text }, period),
  );
  const found = data?.pages.flatMap((page) => page.items) ?? [];
  const set = (condition: string) => (value: string | null) =>
    void navigate({
      search: (before) => ({ ...before, [condition]: value || undefined }),
      replace: true,
    });
  return (
    <Stack maw={1200}>
      <PageHeader title="Logs" description="Log entries from all nodes and functions.">
        <PeriodPicker />
      </PageHeader>
      <Group align="flex-end" gap="sm">
        <FilterInput
          label="Search"
          value={text}
          onChange={set('text')}
          placeholder="Any"
          width={260}
        />
        <Select
          size="xs"
          w={110}
          label="Level"
          placeholder="all"
          data={LEVELS}
          value={level ?? null}
          onChange={set('level')}
          clearable
        />
        <FilterInput label="Name" value={name} data={NAMES} onChange={set('name')} />
        <Select
          size="xs"
          w={100}
          label="Node"
          placeholder="all"
          data={(topology?.nodes ?? []).map(({ id }) => String(id))}
          value={node ?? null}
          onChange={set('node')}
          clearable
        />
        <LogLevel />
      </Group>
      {error && <Failure error={error} />}
      {data && found.length === 0 && !hasNextPage && (
        <Empty title="No log entries found">
          Clear the filters or choose a longer period. Logs are retained for a week, up to 256 MB
          per node.
        </Empty>
      )}
      {found.length > 0 && (
        <pre
          // biome-ignore lint/a11y/noNoninteractiveTabindex: long lines are scrolled with the keyboard
          tabIndex={0}
          role="log"
          aria-live="off"
          aria-label="Log entries"
          className="card"
          style={{ margin: 0, padding: 10, overflow: 'auto', maxHeight: '70vh' }}
        >
          {found.map((record) => (
            <Line key={`${record.time} ${record.node}`} record={record} />
          ))}
        </pre>
      )}
      <SearchedTo pages={data?.pages} />
      {hasNextPage && (
        <Group>
          <Button
            size="xs"
            variant="default"
            onClick={() => fetchNextPage()}
            loading={isFetchingNextPage}
          >
            Search older entries
          </Button>
        </Group>
      )}
      {!data && !error && <Loader size="sm" />}
    </Stack>
  );
}

function Line({ record }: { record: LogRecord }) {
  const { time, level, name, node, text, request_id, fields } = record;
  // What has parts of its own, such as the stages of a request, is on the request's page.
  const figures = Object.entries((fields ?? {}) as Record<string, unknown>)
    .filter(([, value]) => typeof value !== 'object' || value === null)
    .map(([key, value]) => `${key}=${String(value)}`)
    .join(' ');
  return (
    <div>
      <Text span inherit c="dimmed">
        {new Date(time).toLocaleString('sv-SE')} {node}{' '}
      </Text>
      <span className={CLASSES[level]}>{level.padEnd(5)} </span>
      {name}: {text}{' '}
      <Text span inherit c="dimmed">
        {figures}{' '}
      </Text>
      {request_id && (
        <PageLink inherit underline="always" to="/requests" search={{ request: request_id }}>
          request
        </PageLink>
      )}
    </div>
  );
}
