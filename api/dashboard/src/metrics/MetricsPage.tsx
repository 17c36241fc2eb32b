import { Button, Group, Select, Stack } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { cluster } from '../api/queries';
import { MetricChart, type MetricLine } from '../telemetry/MetricChart';
import { APP_ROUTES, type Labels, type MetricQuestion } from '../telemetry/metrics';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { PageHeader } from '../ui/PageHeader';
import { type MetricName, metricNames, unitOf } from './names';

const route = getRouteApi('/metrics');
const node = ({ node: id }: Labels) => `node ${id}`;
const byNode = (question: MetricQuestion): MetricLine[] => [
  { question: { ...question, by: ['node'] }, name: node },
];
const GB = 1e-9;

/** What each node does, and charts of any metric. */
export function MetricsPage() {
  const { data: topology } = useQuery(cluster);
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Metrics"
        description="Load, memory, disk usage and replication lag of each node."
      >
        <PeriodPicker />
      </PageHeader>
      <OwnChart />
      <MetricChart
        title="Requests"
        unit="/s"
        lines={byNode({
          metric: 'aerodb_http_request_duration_seconds_count',
          function: 'rate',
          labels: APP_ROUTES,
        })}
      />
      <MetricChart
        title="CPU"
        unit="%"
        scale={100}
        lines={byNode({ metric: 'aerodb_processor_seconds_total', function: 'rate' })}
      />
      <MetricChart
        title="Memory"
        unit="GB"
        scale={GB}
        lines={byNode({ metric: 'process_resident_memory_bytes' })}
      />
      <MetricChart
        title="Free disk space"
        unit="GB"
        scale={GB}
        lines={byNode({ metric: 'aerodb_disk_free_bytes' })}
      />
      <MetricChart
        title="p99 disk sync latency"
        unit="ms"
        scale={1000}
        lines={byNode({ metric: 'aerodb_log_fsync_duration_seconds', function: 'quantile' })}
      />
      {(topology?.nodes.length ?? 0) > 1 && (
        <MetricChart
          title="Replication lag"
          unit="s"
          lines={[
            {
              question: {
                metric: 'aerodb_replication_lag_seconds',
                by: ['peer'],
                combine: 'max',
              },
              name: ({ peer }) => `node ${peer}`,
            },
          ]}
        />
      )}
    </Stack>
  );
}

const FUNCTIONS = {
  value: 'Value',
  rate: 'Per second',
  quantile: 'p99',
} as const;
type MetricFunction = keyof typeof FUNCTIONS;

/** What can be computed from a metric. */
function functionsOf(metric: MetricName | undefined): MetricFunction[] {
  if (metric?.type === 'counter') return ['rate', 'value'];
  if (metric?.type === 'histogram') return ['quantile', 'rate'];
  return ['value'];
}

/** What a series is called: by its labels, and `node 2` for a node. */
const nameOf = (labels: Labels) =>
  Object.entries(labels)
    .map(([name, value]) => (name === 'node' ? `node ${value}` : value))
    .join(' ') || 'all';

/** A chart of the metric in the address. */
function OwnChart() {
  const { metric, function: chosen, by } = route.useSearch();
  const navigate = route.useNavigate();
  const { data = [], error, isPending } = useQuery(metricNames);
  const [opened, setOpened] = useState(false);
  const found = data.find(({ name }) => name === metric);
  const usable = functionsOf(found);
  const used = usable.find((one) => one === chosen) ?? usable[0] ?? 'value';
  const set = (name: string) => (value: string | null) =>
    void navigate({
      search: (before) => ({ ...before, [name]: value || undefined }),
      replace: true,
    });
  if (!metric && !opened)
    return (
      <Group>
        <Button size="xs" variant="default" onClick={() => setOpened(true)}>
          Custom chart
        </Button>
      </Group>
    );
  // What each node measures is no sum.
  const usual = used === 'value' ? ['node'] : [];
  const labels = by?.split(',').filter(Boolean) ?? usual;
  const counted = found?.type === 'histogram' && used === 'rate';
  return (
    <Stack gap="sm">
      <Group align="flex-end" gap="sm">
        <Select
          size="xs"
          w={380}
          label="Metric"
          placeholder="Type to search"
          searchable
          clearable
          data={data.map(({ name }) => name)}
          value={metric ?? null}
          onChange={set('metric')}
        />
        <Select
          size="xs"
          w={150}
          label="Display as"
          data={usable.map((value) => ({ value, label: FUNCTIONS[value] }))}
          value={used}
          onChange={set('function')}
          allowDeselect={false}
        />
        <FilterInput
          label="Group by"
          placeholder="node, route …"
          value={by ?? usual.join()}
          data={['node', ...(found?.labels ?? [])]}
          onChange={set('by')}
        />
      </Group>
      {error && <Failure error={error} title="Could not load metric names" />}
      {metric && !isPending && (
        <MetricChart
          // A chart keeps its lines until there are others: these would be of another metric.
          key={`${metric} ${used}`}
          title={found?.help ?? metric}
          {...unitOf(metric, counted ? 'events' : used)}
          lines={[
            {
              question: {
                metric: counted ? `${metric}_count` : metric,
                function: used,
                by: labels,
              },
              name: nameOf,
            },
          ]}
        />
      )}
    </Stack>
  );
}
