/** The Migrations page, and saving a form's SQL in a local project. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import type { Page } from '@playwright/test';
import { freePorts, program } from './cluster';
import { checkAppearance, click, findField, open, runSql, submit } from './sqlProject';
import { ask, expect, signInAsAdmin, test } from './user';

let directory = '';

test.beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'aerodb-migrations-'));
});
test.afterEach(async () => {
  spawnSync(program, ['migration', 'revert', '--yes']);
  rmSync(directory, { recursive: true });
  await runSql('drop table if exists invoices');
});

/** Returns whether `aerodb migration up` succeeded. */
function migrate(file: string, sql: string): boolean {
  writeFileSync(join(directory, file), sql);
  return spawnSync(program, ['migration', 'up', '--dir', directory]).status === 0;
}

test('a failed migration says why, and is reverted or resumed', async ({
  signedIn: page,
  browser,
}) => {
  await open(page, '/migrations');
  const create = `create table invoices (id int primary key, total int, note text);
insert into invoices values (1, null, 'sesame');`;
  expect(migrate('20260101000000_invoices.sql', create)).toBe(true);
  const file = '20260102000000_require_totals.sql';
  expect(migrate(file, "-- Fill the totals.\nupdate invoices set total = '<b>sesame';")).toBe(
    false,
  );
  await expect(page.getByRole('row', { name: 'invoices' })).toContainText(
    /Applied.*\d m?sService key/,
  );
  await page.getByRole('link', { name: '20260102000000' }).click();
  const failure = page.getByRole('dialog').getByRole('alert');
  await expect(failure).toContainText(/Failed at line 2.*integer: "<b>sesame".*22P02/);
  await checkAppearance(page, 'failed-migration');
  await click(page, 'Close');

  const account = { email: 'migration-viewer@example.com', password: 'correct horse battery' };
  const admin = { ...account, email_confirm: true, role: 'admin', operator_role: 'viewer' };
  const { id } = await (await ask('POST', '/auth/v1/admin/users', admin)).json();
  const viewer = await browser.newPage();
  try {
    await signInAsAdmin(viewer, account.email, account.password);
    for (const name of ['Data', 'Migrations', '20260101000000'])
      await viewer.getByRole('link', { name, exact: true }).click();
    await expect(viewer.getByRole('dialog')).toContainText("values (?, null, '?')");
    await expect(viewer.locator('body')).not.toContainText('sesame');
  } finally {
    await viewer.close();
    await ask('DELETE', `/auth/v1/admin/users/${id}`);
  }

  const stepwise = `update invoices set note = 'seen';
alter table invoices alter total set not null;
-- aerodb:no-transaction`;
  const unfinished = page.getByRole('region', { name: 'Unfinished migration' });
  expect(migrate(file, stepwise)).toBe(false);
  await expect(unfinished).toContainText('contains null values');
  await checkAppearance(page, 'migrations');
  await click(page, 'Revert');
  await page.getByRole('dialog').getByRole('button', { name: 'Revert' }).click();
  await expect(page.getByText('Reverted 20260102000000')).toBeVisible({ timeout: 30_000 });
  expect(await runSql('select note from invoices')).toEqual([['sesame']]);

  expect(migrate(file, stepwise)).toBe(false);
  await runSql('update invoices set total = 5');
  await page.reload();
  await click(page, 'Resume');
  await expect(page.getByRole('row', { name: 'require_totals' })).toContainText('Applied');
  const listSnapshots = async () => (await ask('GET', '/admin/snapshots')).text();
  await expect.poll(listSnapshots).not.toContain('"name":"migration-step');
});

/** Connects with the command that the page shows, and ends a connection that blocks another. */
async function checkBlockedConnection(page: Page) {
  await page.getByRole('tab', { name: 'psql' }).click();
  const command = await page.getByRole('region', { name: 'Code for psql' }).innerText();
  const clients = [1, 2].map(() => spawn('bash', ['-c', `exec ${command} -X`]));
  try {
    for (const client of clients) client.stdin.write('begin; insert into notes (id) values (1);\n');
    const holder = page.getByRole('row', { name: /Blocks \d+/ });
    await expect(page.getByText(/Waits for \d+/)).toBeVisible({ timeout: 20_000 });
    await checkAppearance(page, 'connections');
    await holder.getByRole('button').click();
    await click(page, 'Terminate');
    await expect(page.getByText(/Waits for \d+/)).toBeHidden();
    await expect(page.getByRole('row', { name: /idle in transaction/ })).toHaveCount(1);
  } finally {
    for (const client of clients) client.kill();
  }
}

test('a form saves a migration in a local project, which survives a reset', async ({ page }) => {
  const migrations = join(directory, 'supabase/migrations');
  mkdirSync(migrations, { recursive: true });
  const port = await freePorts();
  const options = { cwd: directory, env: { PATH: process.env.PATH, HOME: directory } };
  const run = (...words: string[]) => String(execFileSync(resolve(program), words, options));
  const node = spawn(resolve(program), ['start', '--http-port', String(port)], options);
  const exited = once(node, 'exit');
  let output = '';
  node.stderr.on('data', (chunk) => {
    output += chunk;
  });
  try {
    await expect.poll(() => output, { timeout: 60_000 }).toContain('The project is applied');
    const key = readFileSync(join(directory, 'supabase/.temp/aerodb/service-key'), 'utf8');
    await page.addInitScript((secret) => sessionStorage.setItem('aerodb.key', secret), key);
    await open(page, '/collections#table', `http://127.0.0.1:${port}/_`);
    await findField(page, 'Name').first().fill('notes');
    await expect(findField(page, 'Save as a migration')).toBeChecked();
    const sql = await findField(page, 'SQL to run').innerText();
    await findField(page, 'Migration name').focus();
    await checkAppearance(page, 'save-migration');
    await submit(page);
    const files = readdirSync(migrations);
    expect(files).toEqual([expect.stringMatching(/^\d{14}_create_table_notes\.sql$/)]);
    expect(readFileSync(join(migrations, ...files), 'utf8')).toBe(`${sql}\n`);
    await expect.poll(() => output).toMatch(/The project is applied.*The project is applied/s);
    const table = page.url();
    await expect(page.getByRole('banner')).toContainText(`${basename(directory)}Local`);
    await page.getByRole('tab', { name: 'Settings' }).click();
    await page.getByLabel('Publish changes').click();
    await submit(page);
    await expect.poll(() => output).toMatch(/(The project is applied.*){3}/s);
    run('db', 'reset');
    await page.reload();
    await expect(page.getByLabel('Publish changes')).toBeChecked();
    await checkAppearance(page, 'table-settings');
    await page.goto(table);
    await expect(page.getByText('Columns: id, created_at')).toBeVisible();
    await open(page, '/connections', `http://127.0.0.1:${port}/_`);
    await checkBlockedConnection(page);
  } finally {
    node.kill('SIGTERM');
    await exited;
  }
});
