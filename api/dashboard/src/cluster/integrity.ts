/** Describes a node's scrubs and repairs. An unreachable node reports neither. */
import type { Node } from '../api/queries';
import { bytes, duration, plural } from '../ui/format';

const age = (time: number, now: number) => `${duration(Math.max(now - time, 0))} ago`;

export function describeScrub({ integrity }: Node, now: number): string | undefined {
  if (!integrity) return undefined;
  if (integrity.is_scrubbing) return 'running';
  if (integrity.last_scrub_ms == null) return 'never';
  return `${age(integrity.last_scrub_ms, now)}, ${bytes(integrity.last_scrub_bytes)} verified`;
}

export function describeRepairs({ integrity }: Node, now: number): string | undefined {
  if (!integrity) return undefined;
  if (integrity.last_repair_ms == null) return 'none';
  const last = `${age(integrity.last_repair_ms, now)}: ${integrity.last_repair ?? ''}`;
  return `${plural(integrity.repairs, 'repair')}, most recently ${last}`;
}
