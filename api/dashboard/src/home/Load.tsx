import { SimpleGrid } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { cluster } from '../api/queries';
import { MetricChart } from '../telemetry/MetricChart';
import { APP_ROUTES, type Labels, type MetricQuestion, metric, total } from '../telemetry/metrics';
import { usePeriod } from '../telemetry/period';
import { bytes, count, duration } from '../ui/format';
import { StatTiles } from '../ui/StatTiles';

const SECONDS = 'aerodb_http_request_duration_seconds';
const requests: MetricQuestion = {
  metric: `${SECONDS}_count`,
  function: 'rate',
  by: ['status_class'],
  labels: APP_ROUTES,
};
const answers: MetricQuestion = { ...requests, function: 'increase' };
const quantile = (share: number): MetricQuestion => ({
  metric: SECONDS,
  function: 'quantile',
  quantile: share,
  labels: APP_ROUTES,
});
const CLASSES: Record<string, string> = {
  '1xx': 'upgraded to WebSocket',
  '2xx': 'succeeded',
  '3xx': 'redirected or not modified',
  '4xx': 'rejected',
  '5xx': 'failed',
};
const COLORS: Record<string, string> = {
  '1xx': '#8b5cf6',
  '2xx': '#2f9e6e',
  '3xx': '#3b82f6',
  '4xx': '#e8930c',
  '5xx': '#e03131',
};
const isClass = (wanted: string) => (labels: Labels) => labels.status_class === wanted;

const shown = (value: number | undefined) => (value === undefined ? '–' : count(value));

/** Requests, errors and latency of apps over the chosen time, on all nodes. */
export function Load() {
  const [period] = usePeriod();
  const { data: topology } = useQuery(cluster);
  const { data: answered } = useQuery(metric(answers, period));
  const { data: slowest } = useQuery(metric(quantile(0.99), period));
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
        <MetricChart
          title="Requests"
          unit="/s"
          lines={[
            {
              question: requests,
              name: ({ status_class: of = '' }) => `${of} ${CLASSES[of] ?? ''}`.trim(),
              color: ({ status_class: of = '' }) => COLORS[of],
            },
          ]}
        />
        <MetricChart
          title="Latency"
          unit="ms"
          scale={1000}
          lines={[
            { question: quantile(0.5), name: () => 'p50' },
            { question: quantile(0.99), name: () => 'p99' },
          ]}
        />
      </SimpleGrid>
    </>
  );
}
