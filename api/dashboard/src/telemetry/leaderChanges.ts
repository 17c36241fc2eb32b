/** Finds leader changes in the metric history of all nodes. */
import type { ChartMark } from '../ui/Chart';
import type { MetricAnswer } from './metrics';

type History = Pick<MetricAnswer, 'from' | 'step_seconds' | 'series'>;

/**
 * Marks each step in which a node has a quorum in a new term. Both histories are grouped by node.
 * `aerodb_raft_is_leader` would miss a failover, because a failed leader's history is unavailable.
 */
export function findLeaderChanges(terms: History, quorums: History): ChartMark[] {
  const termsByStep: number[] = [];
  for (const { labels, values } of terms.series) {
    const quorum = quorums.series.find((series) => series.labels.node === labels.node);
    for (const [step, term] of values.entries()) {
      const electedTerm = term && quorum?.values[step] ? term : 0;
      termsByStep[step] = Math.max(termsByStep[step] ?? 0, electedTerm);
    }
  }
  const marks: ChartMark[] = [];
  let latest = 0;
  for (const [step, term] of termsByStep.entries()) {
    if (latest > 0 && term > latest) {
      const time = Date.parse(terms.from) / 1000 + (step + 1) * terms.step_seconds;
      marks.push({ time, label: `Leader change (term ${term})` });
    }
    latest = Math.max(latest, term);
  }
  return marks;
}
