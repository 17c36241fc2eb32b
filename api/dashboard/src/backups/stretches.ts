/** Which moments can be restored. */
import type { Schemas } from '../api/request';

/** From one moment to another, milliseconds since the epoch. */
export interface Stretch {
  from: number;
  to: number;
}

/**
 * The stretches of time in which any moment can be restored, the earliest first. `backups` are as
 * the API lists them, the newest first; the log goes on from the last one up to `archivedUntil`.
 */
export function stretches(backups: Schemas['ScheduledBackup'][], archivedUntil: number): Stretch[] {
  const found: Stretch[] = [];
  for (const { time_ms, is_continuous, is_missing } of backups.toReversed()) {
    if (!time_ms || is_missing) continue;
    const last = found.at(-1);
    if (last && is_continuous) last.to = time_ms;
    else found.push({ from: time_ms, to: time_ms });
  }
  const last = found.at(-1);
  if (last) last.to = Math.max(last.to, archivedUntil);
  return found;
}

/** Explains why no recovery window can be shown, if that is the case. */
export function recoveryProblem(
  recovery: Schemas['RecoveryState'] | null | undefined,
): string | undefined {
  switch (recovery) {
    case 'missing':
      return 'Nothing can be restored: the backups are no longer in the destination. Mount it, or save the schedule again and create a new backup.';
    case 'damaged':
      return 'Nothing can be restored: all backups in the destination failed verification.';
    case 'unknown':
      return 'The recovery window is unknown because the destination cannot be read.';
    default:
      return undefined;
  }
}
