import { Group, Stack, Text, Title } from '@mantine/core';
import { usePeriod } from '../telemetry/period';
import type { LogPage } from '../telemetry/records';
import { count, duration, plural, time } from '../ui/format';
import { Chart } from '../ui/LazyChart';
import { countEntries } from './histogram';
import { LEVELS } from './levels';

/** When the loaded entries were written. */
export function LogHistogram({ pages }: { pages: LogPage[] }) {
  const [period] = usePeriod();
  const { from, to } = period.bounds();
  const entries = pages.flatMap(({ items }) => items);
  const last = pages.at(-1);
  // The chart begins where the search stopped, or the time before would look quiet.
  const stoppedAt = last?.next_cursor ? last.searched_to : undefined;
  const { stepSeconds, times, counts } = countEntries(entries, {
    fromMs: Date.parse(stoppedAt ?? from),
    toMs: to ? Date.parse(to) : Date.now(),
  });
  const series = LEVELS.flatMap(({ level, label, color }) => {
    const values = counts.get(level);
    return values ? [{ label, color, values }] : [];
  });
  return (
    <Stack className="card" p="sm" gap="xs" component="section" aria-label="Log volume">
      <Group justify="space-between" gap="xs">
        <Title order={2}>
          {stoppedAt
            ? `The newest ${count(entries.length)} entries, since ${time(stoppedAt)}`
            : plural(entries.length, 'entry', 'entries')}
        </Title>
        <Text size="xs" c="dimmed">
          {duration(stepSeconds * 1000)} per bar
        </Text>
      </Group>
      <Chart kind="histogram" times={times} series={series} unit="" label="Entries by level" />
    </Stack>
  );
}
