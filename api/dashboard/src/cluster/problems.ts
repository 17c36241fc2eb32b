/** What is wrong with the cluster, worst first, and what to do about it. */
import type { Node, Topology } from '../api/queries';
import { bytes, duration, plural } from '../ui/format';

export interface Problem {
  severity: 'critical' | 'warning' | 'notice';
  title: string;
  advice: string;
}

const LAG_SECONDS = 10;
const CLOCK_MS = 2_000;
/** A node that runs for less than this is still starting. */
const STARTED_MS = 10_000;
const DISK_FREE_BYTES = 2e9;
/** Certificates that end so soon are to be renewed. */
const CERTIFICATE_MS = 30 * 86_400_000;

const names = (nodes: Node[]) =>
  nodes.map((node) => `node ${node.id} (${node.http_addr})`).join(', ');

export function problems(topology: Topology): Problem[] {
  const found: Problem[] = [];
  const away = topology.nodes.filter((node) => node.state === 'unreachable');
  const { quorum } = topology;
  const voting = topology.nodes.filter(
    ({ role, state }) => role !== 'learner' && !['unreachable', 'recovering'].includes(state),
  ).length;
  if (!quorum.ok) {
    const recovering = topology.nodes.filter((node) => node.state === 'recovering');
    const advice = ['Writes are rejected, and only stale reads are served.'];
    if (away.length > 0) advice.push(`Restart ${names(away)} with the existing data directory.`);
    if (recovering.length > 0) advice.push(`Still recovering: ${names(recovering)}.`);
    found.push({
      severity: 'critical',
      title: `Quorum lost: ${voting} of ${quorum.size} nodes can vote`,
      advice: advice.join(' '),
    });
  } else if (topology.leader == null) {
    found.push({
      severity: 'critical',
      title: 'No leader',
      advice: 'An election usually takes about a second. Writes wait for the new leader.',
    });
  }
  if (quorum.ok && away.length > 0) {
    const spare = voting - (Math.floor(quorum.size / 2) + 1);
    found.push({
      severity: spare > 0 ? 'warning' : 'critical',
      title: `${away.length === 1 ? 'A node is' : `${away.length} nodes are`} unreachable: ${names(away)}`,
      advice:
        (spare > 0
          ? `The cluster is available and can tolerate ${plural(spare, 'more failure')}. `
          : 'The cluster is available, but one more failure stops writes. ') +
        'Restart the node with its data directory, or check its network and log.',
    });
  }
  for (const node of topology.nodes) found.push(...ofNode(node));
  if (topology.upgrade) {
    found.push({
      severity: 'notice',
      title: 'An upgrade is incomplete',
      advice: `Upgrade node ${topology.upgrade.waits_for.join(', ')} to enable the new features.`,
    });
  }
  const order = ['critical', 'warning', 'notice'];
  return found.sort((a, b) => order.indexOf(a.severity) - order.indexOf(b.severity));
}

/** Whether every node, including read replicas, is healthy and has no serious problem. */
export const isClusterHealthy = (topology: Topology): boolean =>
  topology.nodes.every(({ state }) => state === 'healthy') &&
  problems(topology).every(({ severity }) => severity === 'notice');

/** Whether a node has told too little of itself for its lag to count. */
export const isStarting = ({ uptime_ms }: Node): boolean => (uptime_ms ?? 0) < STARTED_MS;

function ofNode(node: Node): Problem[] {
  if (node.unreachable_reason) {
    const title = `Another process responds in place of node ${node.id}`;
    return [{ severity: 'critical', title, advice: `Cause: ${node.unreachable_reason}.` }];
  }
  if (node.state === 'unreachable') return [];
  const found: Problem[] = [];
  if (node.state === 'recovering') {
    found.push({
      severity: 'warning',
      title: `Node ${node.id} is recovering`,
      advice: `It does not vote until it has caught up${node.recovery ? `: ${node.recovery}` : ''}.`,
    });
  }
  if (node.integrity?.damage) {
    found.push({
      severity: 'critical',
      title: `Node ${node.id} has corrupted data: ${node.integrity.damage}`,
      advice:
        'Bring all other nodes back online, then scrub the node. If no node has an intact copy, restore from a backup.',
    });
  }
  if (node.diverged) {
    found.push({
      severity: 'critical',
      title: `The state of node ${node.id} differs from the other replicas`,
      advice: 'Keep a copy of its data directory, and restart the node with an empty one.',
    });
  }
  if (node.mismatched_settings?.length) {
    found.push({
      severity: 'warning',
      title: `Node ${node.id} has mismatched settings: ${node.mismatched_settings.join(', ')}`,
      advice: 'Restart it with the same values as the other nodes, and the original Vault key.',
    });
  }
  if (node.state === 'paused') {
    found.push({
      severity: 'notice',
      title: `Node ${node.id} is paused`,
      advice: 'It rejects application requests. Resume it from its menu on the Cluster page.',
    });
  }
  if (node.state === 'drained') {
    found.push({
      severity: 'notice',
      title: `Node ${node.id} is drained`,
      advice: 'It reports that it is not ready until it is restarted.',
    });
  }
  // A node that has just started has yet to read what it had applied before.
  if (node.lag.seconds > LAG_SECONDS && node.state !== 'recovering' && !isStarting(node)) {
    found.push({
      severity: 'warning',
      title: `Node ${node.id} is ${duration(node.lag.seconds * 1000)} behind`,
      advice: 'It catches up automatically. If the lag grows, its disk or network is too slow.',
    });
  } else if (node.state === 'lagging') {
    found.push({
      severity: 'notice',
      title: `Node ${node.id} is catching up`,
      advice: 'The Cluster page shows its progress.',
    });
  }
  // The reserve of a large disk exceeds the threshold.
  if (node.disk_free_bytes != null && (node.disk_full || node.disk_free_bytes < DISK_FREE_BYTES)) {
    found.push({
      severity: 'critical',
      title: `The disk of node ${node.id} is nearly full: ${bytes(node.disk_free_bytes)} left`,
      advice: 'Free space or enlarge the disk. Nearly full disks refuse new data.',
    });
  }
  const left = (node.certificate_expires_ms ?? Number.POSITIVE_INFINITY) - Date.now();
  if (left < CERTIFICATE_MS) {
    found.push({
      severity: left < CERTIFICATE_MS / 4 ? 'critical' : 'warning',
      title:
        left < 0
          ? `The certificate of node ${node.id} has expired`
          : `The certificate of node ${node.id} expires in ${duration(left)}`,
      advice:
        'Renew it with `aerodb cert node` and copy it to the node. The other nodes reject an expired certificate.',
    });
  }
  if (Math.abs(node.clock_ahead_ms ?? 0) > CLOCK_MS) {
    found.push({
      severity: 'warning',
      title: `The clock of node ${node.id} is off by ${duration(Math.abs(node.clock_ahead_ms ?? 0))}`,
      advice:
        'Fix time synchronization (NTP). Until then, the cluster uses the time of the majority.',
    });
  }
  return found;
}
