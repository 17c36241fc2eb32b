import { spawn } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { ask, cluster, expect, pages, test } from './user';

test('a node joins with the command that the page shows', async ({ signedIn: page }) => {
  const folder = mkdtempSync(join(tmpdir(), 'aerodb-joins-'));
  await page.goto(`${pages()}/cluster`);
  const section = page.getByRole('region', { name: 'Add a node' });
  await section.getByLabel('Address of the new machine').fill('db4:7500');
  await section.getByRole('button', { name: 'Show the commands' }).click();
  await expect(section.getByText('without a port')).toBeVisible();
  await section.getByLabel('Address of the new machine').fill('127.0.0.1');
  await section.getByLabel('Data directory').fill(join(folder, "it's a folder"));
  await section.getByRole('button', { name: 'Show the commands' }).click();
  await expect(section.getByText('No node has joined at 127.0.0.1:')).toBeVisible();

  const keyFile = await section
    .getByText(/^\/.*\/vault-key$/)
    .first()
    .innerText();
  cpSync(join(process.env.AERODB_TEST_CLUSTER_DIR ?? '', 'vault-key'), keyFile);
  const command = await section.getByRole('region', { name: /^Command for/ }).innerText();
  const path = `${dirname(process.env.AERODB_BIN ?? '')}:${process.env.PATH}`;
  const options = { env: { ...process.env, PATH: path }, stdio: 'ignore' } as const;
  const node = spawn('bash', ['-c', `exec ${command}`], options);
  const ended = new Promise((resolve) => node.once('exit', resolve));
  try {
    await expect(section.getByText(/^Node \d+ has joined as a voter/)).toBeVisible({
      timeout: 60_000,
    });
    await page.reload();
    await expect(section.getByText(/^Node \d+ has joined as a voter/)).toBeVisible();
    await section.getByRole('button', { name: 'Add another' }).click();
    await expect(section.getByLabel('Address of the new machine')).toBeVisible();
    const { nodes } = await cluster();
    expect(nodes.at(-1)).toMatchObject({
      mismatched_settings: expect.not.arrayContaining(['vault_key']),
    });
    const id = Math.max(...nodes.map((one) => one.id));
    await ask('DELETE', `/cluster/nodes/${id}`);
    await ended;
  } finally {
    node.kill('SIGKILL');
    await ended;
    rmSync(folder, { recursive: true, force: true });
  }
});
