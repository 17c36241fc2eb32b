import { Button, Group, Select, SimpleGrid, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { cluster } from '../api/queries';
import { CHARTS } from '../telemetry/charts';
import { type ChartDefinition, MetricChart } from '../telemetry/MetricChart';
import type { Labels } from '../telemetry/metrics';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { PageHeader } from '../ui/PageHeader';
import { type MetricName, metricNames, unitOf } from './names';

const route = getRouteApi('/metrics');

/** The built-in charts by topic, and a chart of any metric. */
export function MetricsPage() {
  const { data: topology } = useQuery(cluster);
  const hasReplicas = (topology?.nodes.length ?? 0) > 1;
  return (
    <Stack maw={1200}>
      <PageHeader title="Metrics" description="The load and health of all nodes.">
        <PeriodPicker />
      </PageHeader>
      <OwnChart />
      <Section
        title="HTTP API"
        description="Requests to the data, auth, storage, function and realtime APIs"
        charts={[CHARTS.requestsByNode, CHARTS.requestLatency, CHARTS.requestErrors]}
      />
      <Section
        title="SQL"
        description="Statements on PostgreSQL connections"
        charts={[CHARTS.statements, CHARTS.statementLatency, CHARTS.statementErrors]}
      />
      <Section
        title="Locks"
        description="Transactions on the leader, and the work that waits for their locks"
        charts={[CHARTS.openTransactions, CHARTS.lockWaiters, CHARTS.lockWaitTime]}
      />
      <Section
        title="Replication"
        description="How quickly writes reach the disk of each node"
        charts={[
          ...(hasReplicas ? [CHARTS.replicationLag, CHARTS.entriesBehind] : []),
          CHARTS.diskSync,
        ]}
      />
      <Section
        title="Resources"
        description="What each node uses"
        charts={[CHARTS.cpu, CHARTS.memory, CHARTS.freeDisk]}
      />
    </Stack>
  );
}

function Section(props: { title: string; description: string; charts: ChartDefinition[] }) {
  const { title, description, charts } = props;
  return (
    <Stack gap="xs" component="section" aria-label={title}>
      <Group gap="sm" align="baseline" style={{ rowGap: 0 }}>
        <Title order={2}>{title}</Title>
        <Text size="sm" c="dimmed">
          {description}
        </Text>
      </Group>
      <SimpleGrid cols={{ base: 1, sm: 2, lg: 3 }} spacing="sm">
        {charts.map((chart) => (
          <MetricChart key={chart.title} {...chart} headingOrder={3} />
        ))}
      </SimpleGrid>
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
