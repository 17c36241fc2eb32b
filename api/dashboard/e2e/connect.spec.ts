/** Runs the connection panel's code on three nodes with TLS and a CA of their own. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { freePorts, program } from './cluster';
import { expect, test } from './user';

const HOSTS = ['127.0.0.2', '127.0.0.3', '127.0.0.4'];
const SERVICE_KEY = 'a-key-for-the-test-of-the-connection-panel';

test.use({ ignoreHTTPSErrors: true });

test('the psql command verifies the nodes and skips a frozen one', async ({ page }) => {
  const directory = mkdtempSync(join(tmpdir(), 'aerodb-connect-'));
  const options = { cwd: directory, env: { PATH: process.env.PATH, HOME: directory } };
  const port = await freePorts();
  const subjects = HOSTS.map((host, index) => `n${index + 1}=${host}`);
  execFileSync(resolve(program), ['cert', 'node', '--dir', 'certs', ...subjects], options);
  const peers = HOSTS.map((host, index) => `${index + 1}=${host}:${port + 1}`).join(',');
  const nodes = HOSTS.map((host, index) => {
    const certificates = join(directory, `certs/n${index + 1}`);
    const env = {
      ...options.env,
      AERODB_NODE_ID: String(index + 1),
      AERODB_DATA_DIR: join(directory, host),
      AERODB_SERVICE_KEY: SERVICE_KEY,
      AERODB_PEERS: peers,
      AERODB_HTTP_ADDR: `${host}:${port}`,
      AERODB_PEER_ADDR: `${host}:${port + 1}`,
      AERODB_POSTGRES_ADDR: `${host}:${port + 2}`,
      AERODB_CERT_DIR: certificates,
      AERODB_HTTPS_CERT: join(certificates, 'node.crt'),
      AERODB_HTTPS_KEY: join(certificates, 'node.key'),
    };
    return spawn(resolve(program), ['server'], { env, stdio: 'ignore' });
  });
  const exits = nodes.map((node) => once(node, 'exit'));
  try {
    const url = `https://${HOSTS[1]}:${port}`;
    let key = '';
    // A login needs a leader and the current feature level.
    await expect(async () => {
      const response = await page.request.post(`${url}/admin/api-keys`, {
        headers: { Authorization: `Bearer ${SERVICE_KEY}` },
        data: { name: 'backend', kind: 'service', database_user: 'app' },
      });
      await expect(response).toBeOK();
      key = (await response.json()).key;
    }).toPass({ timeout: 60_000 });
    await page.addInitScript((secret) => sessionStorage.setItem('aerodb.key', secret), SERVICE_KEY);
    await page.goto(`${url}/_/connections`);
    const code = page.getByRole('region', { name: /^Code for/ });
    for (const host of HOSTS) await expect(code).toContainText(`"https://${host}:${port}"`);

    await page.getByRole('tab', { name: 'psql' }).click();
    await expect(code).toContainText(HOSTS.map((host) => `${host}:${port + 2}`).join(','));
    const command = (await code.innerText()).replace('USER:KEY', `app:${key}`);
    const query = { ...options, input: 'select 6 * 7', stdio: 'pipe', timeout: 15_000 } as const;
    const runPsql = () => String(execFileSync('bash', ['-c', command], query));
    expect(runPsql).toThrow(/root certificate file/);
    const download = page.waitForEvent('download');
    await page.getByRole('button', { name: 'Download ca.crt' }).click();
    await (await download).saveAs(join(directory, 'ca.crt'));
    expect(runPsql()).toContain('42');
    nodes[0]?.kill('SIGSTOP');
    expect(runPsql()).toContain('42');
  } finally {
    for (const node of nodes) node.kill('SIGKILL');
    await Promise.all(exits);
    rmSync(directory, { recursive: true, force: true });
  }
});
