/** The SQL editor, and the pages of tables that SQL defines. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Page } from '@playwright/test';
import { accessibilityScan } from './accessibility';
import { ask, expect, pages, signInAsAdmin, test, watch } from './user';

const MARKUP = '<i class="typed">Sale';
const SCHEMA = `create table gigs (
  id bigint generated always as identity primary key,
  title text not null unique,
  seats int not null default 10 check (seats > 0)
);
create function tidy_gig() returns trigger language plpgsql as $$
begin
  new.title := trim(both ' ' from replace(new.title, 'sesame', ''));
  return new;
end $$;
create trigger tidy before insert on gigs for each row execute function tidy_gig();
grant select on gigs to anon;`;

const runSql = async (sql: string) => (await ask('POST', '/admin/sql', { sql })).json();
const countGigs = async () => (await runSql('select count(*) from gigs')).results[0].rows[0][0];
const editor = (page: Page) => page.getByRole('textbox', { name: 'SQL script' });

async function run(page: Page, sql: string) {
  await editor(page).press('ControlOrMeta+a');
  await page.keyboard.insertText(sql);
  await page.keyboard.press('ControlOrMeta+Enter');
}

const confirmWrite = (page: Page) => page.getByRole('button', { name: 'Run script' }).click();

test.afterEach(() => runSql('drop table if exists gigs; drop function if exists tidy_gig'));

test('a script writes only after a confirmation, and shows a result for each statement', async ({
  signedIn: page,
}) => {
  await page.goto(`${pages()}/`);
  await page.getByRole('link', { name: 'SQL editor', exact: true }).click();
  await run(page, SCHEMA);
  const dialog = page.getByRole('dialog');
  await expect(dialog.getByRole('list', { name: 'Notices' })).toContainText('row-level security');
  await confirmWrite(page);
  await expect(page.getByText('3. CREATE TRIGGER')).toBeVisible();

  await run(
    page,
    `insert into gigs (title) values ('${MARKUP}');
     select title, 9007199254740993 as big, null as nothing from gigs;
     select generate_series(1, 150) as n;
     do $$ begin raise notice '%', '${MARKUP}'; end $$`,
  );
  await confirmWrite(page);
  const cells = page.getByRole('region', { name: '2. SELECT' }).getByRole('cell');
  await expect(cells).toHaveText([MARKUP, '9007199254740993', 'NULL']);
  await expect(page.getByRole('list', { name: 'Notices' })).toContainText(MARKUP);
  await expect(page.locator('.typed')).toHaveCount(0);
  await page.getByRole('button', { name: 'Go to the next page' }).click();
  await expect(page.getByRole('cell', { name: '150', exact: true })).toBeAttached();
  expect((await accessibilityScan(page).analyze()).violations).toEqual([]);

  await run(page, 'delete from gigs');
  await expect(dialog).toContainText('DELETE without WHERE');
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  expect(await countGigs()).toBe(1);

  await page.getByRole('button', { name: /read-only/i }).click();
  await run(page, 'delete from gigs');
  await expect(page.getByRole('alert').filter({ hasText: '25006' })).toContainText('mode is on');
  expect(await countGigs()).toBe(1);
});

test('names are completed, a selection runs alone, and errors are marked', async ({
  signedIn: page,
}) => {
  await runSql(SCHEMA);
  await page.goto(`${pages()}/sql`);
  await expect(page.getByRole('main')).toHaveAttribute('aria-busy', 'false');
  await editor(page).pressSequentially('select * from gig');
  await page.getByRole('option', { name: /^gigs/ }).click();
  await editor(page).pressSequentially(' where sea');
  await page.getByRole('option', { name: /^seats/ }).click();
  await expect(editor(page)).toHaveText('select * from gigs where seats');

  await editor(page).press('ControlOrMeta+a');
  await page.keyboard.insertText("delete from gigs;\nselect '😀' from gigs order nowhere");
  await page.keyboard.press('Shift+Home');
  await page.getByRole('button', { name: 'Run selection' }).click();
  await expect(page.getByRole('button', { name: 'line 2, column 22' })).toBeVisible();
  await expect(page.locator('.cm-lintRange-error')).toHaveText('order');

  await run(page, "create index on gigs (seats);\ninsert into gigs (title, seats) values ('a', 0)");
  await confirmWrite(page);
  const error = page.getByRole('alert').filter({ hasText: '23514' });
  await expect(error).toContainText('The first statement was committed.');
  await expect(page.locator('.cm-lintRange-error')).toHaveText('insert');
});

test('scripts are saved for all admins, and the history survives a reload', async ({
  signedIn: page,
}) => {
  await page.goto(`${pages()}/sql`);
  await run(page, 'select 1 as earlier');
  await expect(page.getByRole('columnheader', { name: /^earlier/ })).toBeVisible();
  await run(page, 'select 6 * 7 as product');
  await expect(page.getByRole('cell', { name: '42', exact: true })).toBeVisible();
  await page.getByRole('button', { name: 'Save', exact: true }).click();
  await page.getByRole('textbox', { name: 'Name' }).fill('Weekly / product');
  await page.keyboard.press('Enter');
  await expect(page.getByRole('heading', { name: 'Weekly / product' })).toBeVisible();

  await page.goto(`${pages()}/queries`);
  await page.getByRole('button', { name: 'Saved' }).click();
  await expect(page.getByRole('main')).toHaveAttribute('aria-busy', 'false');
  await expect(page.getByText('Weekly / product')).toHaveCount(0);

  await page.goto(`${pages()}/sql`);
  await page.getByRole('tab', { name: 'History' }).click();
  await page.getByRole('link', { name: /select 6 \* 7/ }).click();
  await expect(editor(page)).toHaveText('select 6 * 7 as product');

  await page.evaluate(() => localStorage.clear());
  await page.getByRole('tab', { name: 'Saved' }).click();
  await page.getByRole('link', { name: 'Weekly / product' }).click();
  await expect(page.getByRole('heading', { name: 'Weekly / product' })).toBeVisible();
  await expect(editor(page)).toHaveText('select 6 * 7 as product');
  await page.getByRole('button', { name: 'Delete Weekly / product' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await expect(page.getByRole('link', { name: 'Weekly / product' })).toHaveCount(0);
});

test('the pages of a SQL table lead to the editor', async ({ signedIn: page }) => {
  await runSql(`${SCHEMA} create index by_seats on gigs (seats)`);
  await page.goto(`${pages()}/collections/gigs?tab=fields`);
  await expect(page.getByText('Defined in SQL.')).toBeVisible();
  await expect(page.getByRole('row', { name: /^seats/ })).toContainText('integer');

  await page.getByRole('tab', { name: 'Indexes' }).click();
  await expect(page.getByRole('cell', { name: 'by_seats', exact: true })).toBeVisible();
  const drop = page.getByRole('button', { name: 'Drop by_seats' });
  await page.getByRole('switch', { name: 'Manage indexes outside SQL' }).check();
  await drop.click();
  await page.getByRole('dialog').getByRole('button', { name: 'Drop' }).click();
  await expect(
    page.getByRole('alert').getByRole('link', { name: 'Open SQL editor' }),
  ).toBeVisible();

  await page.getByRole('main').getByRole('link', { name: 'Open SQL editor' }).click();
  await expect(editor(page)).toHaveText('select * from gigs limit 100;');
  await page.goBack();
  await page.getByRole('link', { name: 'tidy', exact: true }).click();
  await expect(page.getByRole('textbox', { name: 'Source of tidy' })).toContainText('tidy_gig');
  await page.getByRole('link', { name: 'Open in editor' }).click();
  await editor(page).press('ControlOrMeta+Enter');
  await confirmWrite(page);
  await expect(page.getByText('Ran 1 statement')).toBeVisible();
});

test('failed HTTP requests are listed, retried and discarded', async ({ signedIn: page }) => {
  let received = 0;
  const receiver = createServer((_, response) => {
    received += 1;
    response.writeHead(410).end();
  });
  await new Promise<void>((resolve) => receiver.listen(0, '127.0.0.1', resolve));
  try {
    const origin = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
    await runSql(`select net.http_post('${origin}/hook', '{}')`);
    await page.goto(`${pages()}/sql?tab=failures`);
    const row = page.getByRole('row').filter({ hasText: 'POST http://127.0.0.1' });
    await expect(row).toContainText('410', { timeout: 30_000 });
    await row.getByRole('button', { name: 'Retry' }).click();
    await expect.poll(() => received).toBe(2);
    const listFailures = async () => (await ask('GET', '/admin/sql/failures')).json();
    await expect.poll(listFailures).toMatchObject({ items: [{ next_at: null }] });
    await page.getByRole('button', { name: 'Discard all' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Discard' }).click();
    await expect(page.getByText('No failed HTTP requests')).toBeVisible();
  } finally {
    receiver.close();
  }
});

test('a viewer sees definitions without their literals, and no editor', async ({ page }) => {
  const errors = watch(page);
  await runSql(SCHEMA);
  const account = { email: 'sql-viewer@example.com', password: 'correct horse battery' };
  const viewer = { ...account, email_confirm: true, role: 'admin', operator_role: 'viewer' };
  const { id } = await (await ask('POST', '/auth/v1/admin/users', viewer)).json();
  try {
    await signInAsAdmin(page, account.email, account.password);
    await page.getByRole('link', { name: 'SQL editor', exact: true }).click();
    await expect(page.getByRole('tab')).toHaveText(['Functions', 'Triggers']);
    await page.getByRole('button', { name: /^tidy_gig/ }).click();
    const source = page.getByRole('textbox', { name: 'Source of tidy_gig' });
    await expect(source).toContainText('return new');
    await expect(source).not.toContainText('sesame');
    await expect(page.getByRole('link', { name: 'Open in editor' })).toHaveCount(0);
    expect(errors).toEqual([]);
  } finally {
    await ask('DELETE', `/auth/v1/admin/users/${id}`);
  }
});

test('a query is explained, and runs as a user until that is turned off', async ({
  signedIn: page,
}) => {
  await runSql(`${SCHEMA}
    alter table gigs enable row level security;
    create policy large on gigs for select using (seats > 50);
    insert into gigs (title, seats) values ('arena', 100), ('cellar', 5)`);
  await page.goto(`${pages()}/sql`);
  await run(page, 'select title from gigs order by title');
  const titles = page.getByRole('region', { name: 'SELECT' }).getByRole('cell');
  await expect(titles).toHaveText(['arena', 'cellar']);

  await page.getByRole('button', { name: 'Run as user' }).click();
  const banner = page.getByRole('group', { name: 'Run as user' });
  await expect(banner).toContainText('Running as an anonymous caller');
  await page.getByRole('button', { name: 'Run', exact: true }).click();
  await expect(titles).toHaveText(['arena']);
  expect((await accessibilityScan(page).analyze()).violations).toEqual([]);
  await run(page, 'delete from gigs');
  await expect(page.getByRole('alert').filter({ hasText: '25006' })).toContainText('cannot write');
  expect(await countGigs()).toBe(2);
  await banner.getByRole('button', { name: 'Back to admin' }).click();

  await run(page, 'select title from gigs where seats = 5');
  await expect(titles).toHaveText(['cellar']);
  await page.getByRole('button', { name: 'Explain' }).click();
  await expect(page.getByRole('region', { name: 'EXPLAIN' })).toContainText('full scan');
});

test('views are listed and completed', async ({ signedIn: page }) => {
  await runSql(`${SCHEMA} create view posters as select title as headline from gigs`);
  try {
    await page.goto(`${pages()}/sql`);
    await page.getByRole('tab', { name: 'Tables' }).click();
    await page
      .getByRole('main')
      .getByRole('link', { name: /^posters/ })
      .click();
    await expect(editor(page)).toContainText('select * from posters');
    await editor(page).press('ControlOrMeta+a');
    await editor(page).pressSequentially('select * from posters where head');
    await expect(page.getByRole('option', { name: /^headline/ })).toBeVisible();
  } finally {
    await runSql('drop view posters');
  }
});

test('field policies and SQL predicates survive editing', async ({ signedIn: page }) => {
  const path = '/admin/collections/flyers';
  await ask('POST', '/admin/collections', { name: 'flyers' });
  try {
    for (const policy of [
      { name: 'columns', operation: 'select', fields: ['title'] },
      { name: 'rows', operation: 'select', using: { $sql: 'auth.uid() is not null' } },
    ])
      await ask('POST', `${path}/policies`, policy);
    const listPolicies = async () => (await (await ask('GET', `${path}/policies`)).json()).items;
    const before = await listPolicies();
    expect(before).toHaveLength(2);
    await page.goto(`${pages()}/collections/flyers?tab=policies`);
    const dialog = page.getByRole('dialog');
    const edit = (index: number) =>
      page.getByRole('button', { name: 'Edit', exact: true }).nth(index).click();
    for (const index of [0, 1]) {
      await edit(index);
      await dialog.getByRole('button', { name: 'Save' }).click();
      await expect(dialog).toBeHidden();
    }
    await edit(0);
    await dialog.getByLabel('Allowed fields').first().press('Backspace');
    await page.keyboard.press('Tab');
    await dialog.getByRole('button', { name: 'Save' }).click();
    await expect(dialog).toContainText('at least one field');
    expect(await listPolicies()).toEqual(before);
  } finally {
    await ask('DELETE', path);
  }
});
