import { expect, test } from 'vitest';
import type { Node, Topology } from '../api/queries';
import { isClusterHealthy, problems } from './problems';

function topology(
  states: string[],
  change: Partial<Topology> = {},
  node: Partial<Node> = {},
): Topology {
  const nodes = states.map((state, index) => ({
    id: index + 1,
    role: index === 0 ? 'leader' : 'follower',
    state,
    http_addr: `n${index + 1}:7400`,
    lag: { entries: 0, bytes: 0, seconds: 0 },
    uptime_ms: 3_600_000,
    ...(index === 0 ? node : {}),
  }));
  const healthy = states.filter((state) => !['unreachable', 'recovering'].includes(state)).length;
  const quorum = { size: states.length, healthy, ok: healthy > states.length / 2 };
  return { leader: 1, quorum, nodes, ...change } as Topology;
}

const titles = (found: Topology) =>
  problems(found).map(({ severity, title }) => `${severity}: ${title}`);

test('problems come worst first, each with its nodes', () => {
  const [up, down] = ['healthy', 'unreachable'];
  expect(titles(topology([up, up, up]))).toEqual([]);
  expect(titles(topology([up, down, up]))).toEqual([
    'critical: A node is unreachable: node 2 (n2:7400)',
  ]);
  expect(titles(topology([up, down, up, up, up]))[0]).toMatch(/^warning/);
  const [lost] = problems(topology([up, down, down]));
  expect(lost?.title).toBe('Quorum lost: 1 of 3 nodes can vote');
  expect(lost?.advice).toContain('node 2 (n2:7400), node 3 (n3:7400)');
  expect(titles(topology([up, up, up], { leader: null }))).toEqual(['critical: No leader']);
  const slow = {
    lag: { entries: 9, bytes: 9, seconds: 60 },
    disk_free_bytes: 1e6,
    clock_ahead_ms: -5_000,
    certificate_expires_ms: Date.now() - 1_000,
  };
  expect(titles(topology(['paused', up, up]))).toEqual(['notice: Node 1 is paused']);
  const behind = { lag: { entries: 9, bytes: 9, seconds: 1_140 } };
  expect(titles(topology(['recovering', up, up], {}, behind))).toEqual([
    'warning: Node 1 is recovering',
  ]);
  const [waiting] = problems(topology([up, 'recovering', 'recovering'], { leader: null }));
  expect(waiting?.title).toBe('Quorum lost: 1 of 3 nodes can vote');
  expect(waiting?.advice).toContain('Still recovering: node 2 (n2:7400), node 3 (n3:7400)');
  expect(titles(topology([up, up, up], {}, slow)).map((title) => title.slice(0, 16))).toEqual([
    'critical: The di',
    'critical: The ce',
    'warning: Node 1 ',
    'warning: The clo',
  ]);
  const reserveOnly = { disk_free_bytes: 3e9, disk_full: true };
  expect(titles(topology([up, up, up], {}, reserveOnly))[0]).toMatch(/^critical: The disk/);
  const restarted = { uptime_ms: 0, lag: { entries: 9, bytes: 9, seconds: 1_140 } };
  expect(titles(topology([up, up, up], {}, restarted))).toEqual([]);
});

test('corruption and divergence are critical', () => {
  const node = { diverged: true, integrity: { damage: 'bad block' } } as Partial<Node>;
  expect(titles(topology(['healthy'], {}, node))).toEqual([
    'critical: Node 1 has corrupted data: bad block',
    'critical: The state of node 1 differs from the other replicas',
  ]);
});

test('mismatched settings are named', () => {
  const node = { mismatched_settings: ['cors_origins', 'vault_key'] };
  expect(titles(topology(['healthy'], {}, node))).toEqual([
    'warning: Node 1 has mismatched settings: cors_origins, vault_key',
  ]);
});

test('a cluster with a lagging or drained node is not healthy', () => {
  expect(isClusterHealthy(topology(['healthy', 'healthy', 'healthy']))).toBe(true);
  expect(isClusterHealthy(topology(['healthy', 'healthy', 'drained']))).toBe(false);
  const lagging = topology(['healthy', 'healthy', 'lagging']);
  expect(isClusterHealthy(lagging)).toBe(false);
  expect(titles(lagging)).toEqual(['notice: Node 3 is catching up']);
});
