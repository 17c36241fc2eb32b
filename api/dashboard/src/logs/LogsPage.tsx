import { Button, Group, Loader, Select, Stack } from '@mantine/core';
import { useInfiniteQuery, useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { cluster } from '../api/queries';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { usePeriod } from '../telemetry/period';
import { records } from '../telemetry/records';
import { SearchedTo } from '../telemetry/SearchedTo';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { PageHeader } from '../ui/PageHeader';
import { describeSource, SOURCE_NAMES } from './entries';
import { LogHistogram } from './LogHistogram';
import { LogLevel } from './LogLevel';
import { LogLine } from './LogLine';
import { LEVELS } from './levels';

const route = getRouteApi('/logs');
/** The histogram counts the loaded entries, so a page is larger than the API's default. */
const PAGE_ENTRIES = 500;

/** What all nodes and functions say, the newest first. New records appear by themselves. */
export function LogsPage() {
  const { level, name, node, text } = route.useSearch();
  const navigate = route.useNavigate();
  const [period] = usePeriod();
  const { data: topology } = useQuery(cluster);
  const { data, error, hasNextPage, fetchNextPage, isFetchingNextPage } = useInfiniteQuery(
    records({ level, name, node, text, limit: PAGE_ENTRIES }, period),
  );
  const found = data?.pages.flatMap((page) => page.items) ?? [];
  // The URL can name any other source.
  const sources = name && !SOURCE_NAMES.includes(name) ? [name, ...SOURCE_NAMES] : SOURCE_NAMES;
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
          data={LEVELS.map(({ level: value, label }) => ({ value, label }))}
          value={level ?? null}
          onChange={set('level')}
          clearable
        />
        <Select
          size="xs"
          w={180}
          label="Source"
          placeholder="all"
          data={sources.map((value) => ({ value, label: describeSource(value) }))}
          value={name ?? null}
          onChange={set('name')}
          clearable
        />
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
      {data && found.length > 0 && (
        <>
          <LogHistogram pages={data.pages} />
          <div
            // biome-ignore lint/a11y/noNoninteractiveTabindex: the list is scrolled with the keyboard
            tabIndex={0}
            role="log"
            aria-live="off"
            aria-label="Log entries"
            className="card"
            style={{ overflowY: 'auto', maxHeight: '70vh' }}
          >
            {found.map((record) => (
              <LogLine key={`${record.time} ${record.node}`} record={record} />
            ))}
          </div>
        </>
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
