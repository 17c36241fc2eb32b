/** Counts log entries by time and level. */
import type { LogRecord } from '../telemetry/records';

type Level = LogRecord['level'];

const BARS_MAX = 90;
/** The durations that a bar can cover, in seconds. */
const STEPS_S = [1, 5, 10, 30, 60, 300, 900, 1_800, 3_600, 10_800, 21_600, 43_200];
const DAY_S = 86_400;

export interface Histogram {
  stepSeconds: number;
  /** The start of each bar, in seconds since the epoch. */
  times: number[];
  /** The count in each bar, for the levels that occur. */
  counts: Map<Level, number[]>;
}

/** Covers `range`, and any entries outside it: the clocks of nodes and browser can differ. */
export function countEntries(
  entries: Pick<LogRecord, 'time' | 'level'>[],
  range: { fromMs: number; toMs: number },
): Histogram {
  const timed = entries.map(({ time, level }) => ({ level, seconds: Date.parse(time) / 1000 }));
  const from = timed.reduce((min, { seconds }) => Math.min(min, seconds), range.fromMs / 1000);
  const to = timed.reduce((max, { seconds }) => Math.max(max, seconds), range.toMs / 1000);
  const stepMin = (to - from) / BARS_MAX;
  const stepSeconds = STEPS_S.find((step) => step >= stepMin) ?? Math.ceil(stepMin / DAY_S) * DAY_S;
  const first = Math.floor(from / stepSeconds);
  const length = Math.floor(to / stepSeconds) - first + 1;
  const times = Array.from({ length }, (_, bar) => (first + bar) * stepSeconds);
  const counts = new Map<Level, number[]>();
  for (const { level, seconds } of timed) {
    const bars = counts.get(level) ?? times.map(() => 0);
    const bar = Math.floor(seconds / stepSeconds) - first;
    bars[bar] = (bars[bar] ?? 0) + 1;
    counts.set(level, bars);
  }
  return { stepSeconds, times, counts };
}
