import { SimpleGrid } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { cluster } from '../api/queries';
import { CHARTS, REQUEST_SECONDS } from '../telemetry/charts';
import { MetricChart } from '../telemetry/MetricChart';
import { APP_ROUTES, type Labels, type MetricQuestion, metric, total } from '../telemetry/metrics';
import { usePeriod } from '../telemetry/period';
import { bytes, count, duration } from '../ui/format';
import { StatTiles } from '../ui/StatTiles';

const answers: MetricQuestion = {
  metric: `${REQUEST_SECONDS}_count`,
  function: 'increase',
  by: ['status_class'],
  labels: APP_ROUTES,
};
const p99: MetricQuestion = {
  metric: REQUEST_SECONDS,
  function: 'quantile',
  quantile: 0.99,
  labels: APP_ROUTES,
};
const isClass = (wanted: string) => (labels: Labels) => labels.status_class === wanted;

const shown = (value: number | undefined) => (value === undefined ? '–' : count(value));

/** Requests, errors and latency of apps over the chosen time, on all nodes. */
export function Load() {
  const [period] = usePeriod();
  const { data: topology } = useQuery(cluster);
  const { data: answered } = useQuery(metric(answers, period));
  const { data: slowest } = useQuery(metric(p99, period));
  const latencies = slowest?.series[0]?.values.filter((value) => value !== null) ?? [];
  // What a node said before it fell silent is no figure of now.
  const heard = topology?.nodes.filter(({ state }) => !['unreachable', 'unknown'].includes(state));
  const free = heard?.flatMap((node) => node.disk_free_bytes ?? []) ?? [];
  const [all, failed, refused] = [
    total(answered),
    total(answered, isClass('5xx')),
    total(answered, isClass('4xx')),
  ];
  const tiles = [
    { name: 'Requests', value: shown(all), about: 'from apps, across all nodes' },
    {
      name: 'Failed',
      value: shown(failed),
      about: `and ${shown(refused)} rejected`,
      isFailure: Boolean(failed),
    },
    {
      name: 'p99 latency',
      value: latencies.length > 0 ? duration(Math.max(...latencies) * 1000) : '–',
      about: 'peak',
    },
    {
      name: 'Disk space',
      value: free.length > 0 ? bytes(Math.min(...free)) : '–',
      about: 'free on the fullest node',
    },
  ];
  return (
    <>
      <StatTiles tiles={tiles} />
      <SimpleGrid cols={{ base: 1, md: 2 }} spacing="sm">
        <MetricChart {...CHARTS.requestsByStatus} />
        <MetricChart {...CHARTS.requestLatency} />
      </SimpleGrid>
    </>
  );
}
