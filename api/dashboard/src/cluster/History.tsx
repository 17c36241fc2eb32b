import { Group, SimpleGrid, Title } from '@mantine/core';
import { useOperation } from '../api/description';
import { MetricChart, type MetricLine } from '../telemetry/MetricChart';
import type { MetricQuestion } from '../telemetry/metrics';
import { PeriodPicker } from '../telemetry/PeriodPicker';

const GB = 1e-9;
const byNode = (question: MetricQuestion): MetricLine[] => [
  { question: { ...question, by: ['node'] }, name: ({ node }) => `node ${node}` },
];

/** What the nodes needed, and how far they were behind. */
export function History({ nodes }: { nodes: number }) {
  const there = useOperation('post', '/admin/metrics/query');
  if (!there) return null;
  return (
    <>
      <Group justify="space-between">
        <Title order={2}>History</Title>
        <PeriodPicker />
      </Group>
      <SimpleGrid cols={{ base: 1, md: 2 }} spacing="sm">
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
        {nodes > 1 && (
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
      </SimpleGrid>
    </>
  );
}
