import { Group, Stack, Text, Title } from '@mantine/core';
import { useQueries, useQuery } from '@tanstack/react-query';
import { useRef } from 'react';
import { ApiError } from '../api/request';
import { Failure } from '../ui/Failure';
import { Chart } from '../ui/LazyChart';
import {
  type Labels,
  leaderChanges,
  type MetricAnswer,
  type MetricQuestion,
  metric,
  times,
} from './metrics';
import { usePeriod } from './period';

export interface MetricLine {
  question: MetricQuestion;
  /** What a series of the answer is called. */
  name: (labels: Labels) => string;
  color?: (labels: Labels) => string | undefined;
}

/** Nothing has been counted under the name of the metric so far. */
const isNotCountedYet = (error: Error) =>
  error instanceof ApiError && error.mistakes.some(({ path }) => path === 'metric');

const hasValues = ({ values }: MetricAnswer['series'][number]) =>
  values.some((value) => value != null);

export interface ChartDefinition {
  title: string;
  lines: MetricLine[];
  unit: string;
  /** By what the values are multiplied to have this unit. */
  scale?: number;
  /** Shown in place of a chart that has no values. */
  emptyText?: string;
}

/** Metrics of all nodes over the chosen time. */
export function MetricChart(props: ChartDefinition & { headingOrder?: 2 | 3 }) {
  const { title, lines, unit, scale = 1, headingOrder = 2 } = props;
  const { emptyText = 'No data for this period.' } = props;
  const [period] = usePeriod();
  const answers = useQueries({ queries: lines.map(({ question }) => metric(question, period)) });
  const { data: marks } = useQuery(leaderChanges(period));
  const failed = answers.find(({ error }) => error && !isNotCountedYet(error));
  // Another period shows the former one until it is there.
  const last = useRef<(MetricAnswer | undefined)[]>([]);
  if (answers.some(({ data }) => data)) last.current = answers.map(({ data }) => data);
  const shown = last.current;
  const series = shown.flatMap((data, index) =>
    (data?.series ?? []).map(({ labels, values }) => ({
      label: lines[index]?.name(labels) ?? '',
      color: lines[index]?.color?.(labels),
      values: values.map((value) => (value == null ? null : value * scale)),
    })),
  );
  const longest = shown.find((data) => data?.series.some(hasValues));
  const silent = [...new Set(shown.flatMap((data) => data?.unanswered ?? []))];
  return (
    <Stack className="card" p="sm" gap="xs" component="section" aria-label={title}>
      <Group justify="space-between">
        <Title order={headingOrder} size={headingOrder === 2 ? 'h2' : 'h6'}>
          {title}
        </Title>
        {silent.length > 0 && (
          <Text size="xs" className="warning">
            excludes node {silent.join(', ')}, which is not responding
          </Text>
        )}
      </Group>
      {failed && <Failure error={failed.error} />}
      {longest ? (
        <Chart times={times(longest)} series={series} marks={marks} unit={unit} label={title} />
      ) : failed ? null : (
        <Text size="sm" c="dimmed" ta="center" my="auto" py="lg">
          {answers.some(({ isPending }) => isPending) ? 'Loading …' : emptyText}
        </Text>
      )}
    </Stack>
  );
}
