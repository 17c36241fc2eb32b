/** Three nodes with the quickstart's cities, for the time of the tests. */
import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export const program = process.env.AERODB_BIN ?? '../../target/release/aerodb';
const cities = '../../deploy/data/cities.jsonl';

/** The first of eight ports in a row that nobody listens on: two for each node, and for one more. */
export async function freePorts(): Promise<number> {
  const free = (port: number) =>
    new Promise<boolean>((resolve) => {
      const server = createServer();
      server.once('error', () => resolve(false));
      server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
    });
  const first = Number(process.env.AERODB_TEST_PORT ?? 18_660);
  for (let port = first; port < first + 600; port += 8) {
    const all = await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map((offset) => free(port + offset)));
    if (all.every(Boolean)) return port;
  }
  throw new Error(`no eight ports in a row are free from ${first} on`);
}

export default async function start(): Promise<() => Promise<void>> {
  const dir = mkdtempSync(join(tmpdir(), 'aerodb-dashboard-'));
  const port = await freePorts();
  const token = 'a-key-for-the-tests-of-the-dashboard';
  const url = `http://127.0.0.1:${port}`;
  Object.assign(process.env, { AERODB_TOKEN: token, AERODB_URL: url });
  const ports = ['--http-port', String(port), '--peer-port', String(port + 3)];
  const up = spawn(program, ['cluster', 'up', '--dir', dir, ...ports], {
    // Webhooks of the journeys call a receiver on this machine.
    env: {
      ...process.env,
      AERODB_SERVICE_KEY: token,
      AERODB_PRIVATE_NETWORKS: '127.0.0.1/32',
    },
    stdio: 'ignore',
  });
  process.env.AERODB_TEST_SUPERVISOR = String(up.pid);
  process.env.AERODB_TEST_CLUSTER_DIR = dir;
  const run = (...words: string[]) => execFileSync(program, words, { stdio: 'pipe' });
  const stop = async () => {
    const ended = new Promise((resolve) => up.once('exit', resolve));
    up.kill('SIGTERM');
    await ended;
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    run('cluster', 'wait-ready', '--timeout', '60s');
    run('collection', 'create', 'cities');
    run('import', cities, '--collection', 'cities');
    await store(url, token);
  } catch (error) {
    await stop();
    throw error;
  }
  return stop;
}

/** A file for the pages that show files. */
async function store(url: string, token: string): Promise<void> {
  const headers = { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' };
  for (const [path, body] of [
    ['bucket', '{"name":"pictures"}'],
    ['object/pictures/a.json', '{"a":1}'],
  ]) {
    const { status } = await fetch(`${url}/storage/v1/${path}`, { method: 'POST', headers, body });
    if (status !== 200) throw new Error(`POST /storage/v1/${path}: ${status}`);
  }
}

/** The process of the node that listens on this port. */
export function processOf(port: string): number {
  const supervisor = process.env.AERODB_TEST_SUPERVISOR;
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    try {
      const status = readFileSync(`/proc/${pid}/status`, 'utf8');
      if (!status.includes(`\nPPid:\t${supervisor}\n`)) continue;
      const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
      if (words.includes(`127.0.0.1:${port}`)) return Number(pid);
    } catch {
      // It ended meanwhile.
    }
  }
  throw new Error(`no node listens on port ${port}`);
}
