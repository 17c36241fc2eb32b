/** Who follows whom, and how closely. */
import type { Node } from '../api/queries';
import { duration, plural } from '../ui/format';

/** How a node follows: it has all, lacks something, or nobody knows. */
export type Pace = 'level' | 'behind' | 'away';

export interface Following {
  pace: Pace;
  text: string;
}

/** While clients write, a follower always lacks the newest entries for a moment. */
const LAG_SHOWN_S = 1;

/** How closely a node follows the leader. */
export function following(node: Node): Following {
  if (node.state === 'unreachable') return { pace: 'away', text: 'unreachable' };
  const { entries, seconds } = node.lag;
  const missing = plural(entries, 'entry', 'entries');
  // What it had on its disk may be old: that says nothing of how long it will take.
  if (node.state === 'recovering')
    return { pace: 'behind', text: entries > 0 ? `catching up, ${missing} left` : 'starting' };
  const prefix = node.state === 'paused' ? 'paused, ' : '';
  if (entries === 0 || seconds < LAG_SHOWN_S) return { pace: 'level', text: `${prefix}up to date` };
  return { pace: 'behind', text: `${prefix}${missing}, ${duration(seconds * 1000)} behind` };
}

/** The lag of an unreachable node, which grows from its last acknowledged entry. */
export function describeLastLag({ lag }: Node): string {
  if (lag.entries === 0) return 'no known lag';
  return `${plural(lag.entries, 'entry', 'entries')}, ${duration(lag.seconds * 1000)} behind`;
}
