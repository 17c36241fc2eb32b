import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import type { Node } from '../api/queries';
import {
  certificateCommands,
  folderFor,
  fromSearch,
  joinCommand,
  newNode,
  progress,
  refusal,
  toSearch,
} from './joining';

const NO_LAG = { entries: 0, bytes: 0, seconds: 0 };
const REST = { dir: '/var/lib/aerodb', learner: false, otherCa: false };

const node = (id: number, change: Partial<Node> = {}): Node =>
  ({
    id,
    role: 'follower',
    state: 'healthy',
    http_addr: `db${id}:7400`,
    peer_addr: `db${id}:7500`,
    certificate_expires_ms: 1,
    lag: NO_LAG,
    ...change,
  }) as Node;

const machines = [node(1), node(2), node(3)];
const local = [1, 2, 3].map((id) =>
  node(id, {
    http_addr: `127.0.0.1:${7400 + id}`,
    peer_addr: `127.0.0.1:${7403 + id}`,
    certificate_expires_ms: null,
  }),
);

/** The words of a command as a shell passes them on. */
const words = (command: string): string[] =>
  execFileSync('bash', ['-c', `aerodb() { printf '%s\\n' "$@"; }\n${command}`], {
    encoding: 'utf8',
  }).split('\n');

test('commands bring a node to another machine', () => {
  const db4 = newNode(' DB4 ', machines, REST);
  expect(certificateCommands(db4)).toBe(
    'aerodb cert node db4\nscp -p aerodb-certs/db4/* root@db4:/etc/aerodb/certs/',
  );
  expect(joinCommand(db4, machines).split(' \\\n  ')).toEqual([
    'aerodb server',
    '--join db1:7500,db2:7500,db3:7500',
    '--data-dir /var/lib/aerodb',
    '--http-addr 0.0.0.0:7400',
    '--peer-addr 0.0.0.0:7500',
    '--cert-dir /etc/aerodb/certs',
  ]);
  const others = machines.map((one) => ({ ...one, https_certificate_expires_ms: 1 }));
  const command = joinCommand({ ...db4, learner: true, otherCa: true }, others);
  for (const flag of ['--https-cert', '--https-key', '--join-token-file', '--learner'])
    expect(command).toContain(` ${flag}`);
  const v6 = newNode('[fd00::4]', machines, REST);
  expect(certificateCommands(v6)).toContain("'root@[fd00::4]:/etc/aerodb/certs/'");
  expect(words(joinCommand(v6, machines))).toContain('[fd00::4]:7500');
});

test('nodes on one machine get free ports and a folder each', () => {
  const fourth = newNode('localhost', local, { ...REST, dir: folderFor(local) });
  expect(fourth).toMatchObject({ host: '127.0.0.1', httpPort: 7407, peerPort: 7408 });
  expect(joinCommand(fourth, local)).toContain('--data-dir ./aerodb-node-4');
  expect(joinCommand(fourth, local)).not.toContain('--cert-dir');
});

test('what was typed stays text in commands', () => {
  const dir = "/data/it's $(touch x) `id` & more";
  expect(words(joinCommand(newNode('db4', machines, { ...REST, dir }), machines))).toContain(dir);
});

test('an address that is none is refused in one sentence', () => {
  const say = (typed: string, nodes = machines) => refusal(typed, nodes) ?? 'accepted';
  for (const typed of ['', ' ', 'a b', 'db4;id', '$(id)', 'db4/x', 'a@b', '10.0.0.400', '0.0.0.0'])
    expect(say(typed), typed).toBe('Enter a host name or IP address, such as db4 or 10.0.0.4.');
  expect(say('db4:7500')).toMatch(/without a port/);
  expect(say('db2')).toBe('Node 2 already runs on db2. Enter the address of another machine.');
  expect(say('db4', local)).toMatch(/Enter 127\.0\.0\.1\.$/);
  for (const typed of ['db4', 'db4.example', '10.0.0.4', 'fd00::4', '[fd00::4]'])
    expect(say(typed), typed).toBe('accepted');
  const gone = [node(1), node(2, { state: 'unreachable' }), node(3)];
  expect(say('db2', gone)).toBe('accepted');
  expect(joinCommand(newNode('db2', gone, REST), gone)).toContain('--join db1:7500,db3:7500');
});

test('the URL brings back what was asked, and no more', () => {
  const asked = newNode('db4', machines, { ...REST, learner: true });
  expect(fromSearch(toSearch(asked))).toEqual(asked);
  expect(fromSearch({})).toBeUndefined();
  expect(fromSearch({ ...toSearch(asked), host: 'db4;id' })).toBeUndefined();
});

test('the new node is followed until it votes', () => {
  const db4 = newNode('db4', machines, REST);
  const at = (change?: Partial<Node>, wanted = db4) =>
    progress(wanted, change ? [...machines, node(4, change)] : machines);
  expect(at()).toEqual({ done: false, text: 'No node has joined at db4:7500 yet.' });
  const transfer = { sent_bytes: 1e6, total_bytes: 4e6 };
  expect(at({ role: 'learner', snapshot_transfer: transfer }).text).toMatch(/1 MB of 4 MB/);
  const behind = { role: 'learner', lag: { ...NO_LAG, entries: 7 } };
  expect(at(behind).text).toBe('Node 4 is catching up: 7 entries to go.');
  expect(at({ role: 'learner' }).done).toBe(false);
  expect(at({ role: 'learner' }, { ...db4, learner: true }).done).toBe(true);
  expect(at({ state: 'unreachable' }).text).toMatch(/is unreachable/);
  expect(at({})).toEqual({ done: true, text: 'Node 4 has joined as a voter.' });
});

test('the command names the Vault key if the cluster has one', () => {
  const build = (nodes: Node[]) => {
    const withKey = nodes.map((one) => ({ ...one, has_vault_key: true }));
    return joinCommand(newNode('127.0.0.1', withKey, REST), withKey);
  };
  expect(build(machines)).toContain('--vault-key-file /etc/aerodb/certs/vault-key');
  expect(build(local)).toContain('--vault-key-file /var/lib/aerodb/vault-key');
});
