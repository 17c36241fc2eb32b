import { SimpleGrid, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { cluster } from '../api/queries';
import { MetricChart } from '../telemetry/MetricChart';
import { APP_ROUTES, type Labels, type MetricQuestion, metric, total } from '../telemetry/metrics';
import { usePeriod } from '../telemetry/period';
import { bytes, count, duration } from '../ui/format';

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
  '2xx': 'succeeded',
  '3xx': 'redirected or not modified',
  '4xx': 'rejected',
  '5xx': 'failed',
};
const COLORS: Record<string, string> = {
  '2xx': '#1c8fc0',
  '3xx': '#5c6f7b',
  '4xx': '#d9730d',
  '5xx': '#c92a2a',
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
    ['Requests', shown(all), 'from apps, across all nodes', undefined],
    ['Failed', shown(failed), `and ${shown(refused)} rejected`, failed ? 'failure' : undefined],
    [
      'p99 latency',
      latencies.length > 0 ? duration(Math.max(...latencies) * 1000) : '–',
      'peak',
      undefined,
    ],
    [
      'Disk space',
      free.length > 0 ? bytes(Math.min(...free)) : '–',
      'free on the fullest node',
      undefined,
    ],
  ] as const;
  return (
    <>
      <SimpleGrid cols={{ base: 2, md: 4 }} spacing="sm">
        {tiles.map(([name, value, about, tone]) => (
          <div key={name} className="card" style={{ padding: '10px 14px' }}>
            <Text size="sm" c="dimmed">
              {name}
            </Text>
            <Text fz={22} fw={600} lh={1.3} {...(tone ? { className: tone } : {})}>
              {value}
            </Text>
            <Text size="xs" c="dimmed">
              {about}
            </Text>
          </div>
        ))}
      </SimpleGrid>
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
