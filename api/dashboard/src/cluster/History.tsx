import { Group, SimpleGrid, Title } from '@mantine/core';
import { CHARTS } from '../telemetry/charts';
import { MetricChart } from '../telemetry/MetricChart';
import { PeriodPicker } from '../telemetry/PeriodPicker';

/** What the nodes needed, and how far they were behind. */
export function History({ nodes }: { nodes: number }) {
  return (
    <>
      <Group justify="space-between">
        <Title order={2}>History</Title>
        <PeriodPicker />
      </Group>
      <SimpleGrid cols={{ base: 1, md: 2 }} spacing="sm">
        <MetricChart {...CHARTS.cpu} />
        <MetricChart {...CHARTS.memory} />
        <MetricChart {...CHARTS.freeDisk} />
        {nodes > 1 && <MetricChart {...CHARTS.replicationLag} />}
      </SimpleGrid>
    </>
  );
}
