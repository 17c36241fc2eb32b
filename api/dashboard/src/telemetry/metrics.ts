/** The past of metrics, over all nodes. */
import { keepPreviousData, queryOptions } from '@tanstack/react-query';
import { type Schemas, send } from '../api/request';
import { findLeaderChanges } from './leaderChanges';
import type { Period } from './period';

export type MetricQuestion = Omit<
  Schemas['MetricQuestion'],
  'from' | 'to' | 'step_seconds' | 'labels'
> & { labels?: Record<string, string> };
export type MetricAnswer = Schemas['MetricAnswer'];

const REFRESH_MS = 10_000;

/** Requests of apps: those of the dashboard, health checks and scrapers say nothing of users. */
export const APP_ROUTES = {
  route: '/api/*|/rest/v1/*|/auth/v1/*|/storage/v1/*|/functions/v1/*|/realtime/v1/*|/transactions*',
};

async function queryMetric(question: Schemas['MetricQuestion'], signal: AbortSignal) {
  const body = JSON.stringify(question);
  const headers = { 'Content-Type': 'application/json' };
  const response = await send('/admin/metrics/query', { method: 'POST', headers, body, signal });
  return (await response.json()) as MetricAnswer;
}

export const metric = (question: MetricQuestion, period: Period) =>
  queryOptions({
    queryKey: ['metrics', question, period.key],
    queryFn: ({ signal }) => queryMetric({ ...question, ...period.bounds() }, signal),
    refetchInterval: period.isOver ? false : REFRESH_MS,
    placeholderData: keepPreviousData,
    // A metric that nothing has counted yet is unknown.
    retry: false,
  });

export const leaderChanges = (period: Period) =>
  queryOptions({
    queryKey: ['leader changes', period.key],
    queryFn: async ({ signal }) => {
      const shared = { by: ['node'], ...period.bounds() };
      const [terms, quorums] = await Promise.all([
        queryMetric({ metric: 'aerodb_raft_term', ...shared }, signal),
        queryMetric({ metric: 'aerodb_raft_has_quorum', ...shared }, signal),
      ]);
      return findLeaderChanges(terms, quorums);
    },
    refetchInterval: period.isOver ? false : REFRESH_MS,
    retry: false,
  });

/** When each step of an answer ends, in seconds. */
export function times(answer: MetricAnswer): number[] {
  const steps = Math.max(0, ...answer.series.map(({ values }) => values.length));
  const from = Date.parse(answer.from) / 1000;
  return Array.from({ length: steps }, (_, step) => from + (step + 1) * answer.step_seconds);
}

/** The sum of an answer's values; none without any. */
export function total(
  answer: MetricAnswer | undefined,
  of: (labels: Labels) => boolean = () => true,
): number | undefined {
  const values = answer?.series.flatMap(({ labels, values }) => (of(labels) ? values : []));
  if (!values || answer?.series.every(({ values }) => values.every((value) => value == null)))
    return undefined;
  return values.reduce<number>((all, value) => all + (value ?? 0), 0);
}

export type Labels = Record<string, string>;
