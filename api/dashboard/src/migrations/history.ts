/** Joins the ledger, the recent runs and the current migration into one list. */
import type { MigrationStatus } from './migrations';

export interface HistoryEntry {
  version: string;
  name: string;
  state: 'Applied' | 'Marked as applied' | 'Unfinished' | 'Failed' | 'Reverted';
  /** In milliseconds since 1970. */
  at: number | undefined;
  run: MigrationStatus['runs'][number] | undefined;
}

/** Newest first. */
export function listHistory({ applied, current, runs = [] }: MigrationStatus): HistoryEntry[] {
  const entries = new Map<string, HistoryEntry>();
  for (const run of runs) {
    const { version, name, started_at_ms: at } = run;
    // The ledger forgets old scripts, but only an applied run has a duration.
    const state = run.duration_ms != null ? 'Applied' : run.failure ? 'Failed' : 'Reverted';
    entries.set(version, { version, name, at, run, state });
  }
  for (const { version, name, applied_at, is_marked } of applied) {
    const state = is_marked ? 'Marked as applied' : 'Applied';
    const run = entries.get(version)?.run;
    entries.set(version, { version, name, at: Date.parse(applied_at), run, state });
  }
  if (current) {
    const { version, name } = current;
    const { at, run } = entries.get(version) ?? {};
    entries.set(version, { version, name, at, run, state: 'Unfinished' });
  }
  const now = Date.now();
  return [...entries.values()].sort((a, b) => (a.at ?? now) - (b.at ?? now)).reverse();
}

/** The time in UTC, unless an applied version is not older: files must stay in order. */
export function chooseVersion(applied: string[], now: Date): string {
  let version = BigInt(now.toISOString().replaceAll(/\D/g, '').slice(0, 14));
  for (const other of applied)
    if (/^\d+$/.test(other) && BigInt(other) >= version) version = BigInt(other) + 1n;
  return String(version);
}

const NAME_CHARACTERS_MAX = 100;

export const toMigrationName = (text: string): string =>
  (text.toLowerCase().match(/[a-z0-9]+/g) ?? ['change']).join('_').slice(0, NAME_CHARACTERS_MAX);
