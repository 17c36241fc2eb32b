import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type AxeBuilder from '@axe-core/playwright';
import type { Page } from '@playwright/test';
import { accessibilityScan } from './accessibility';
import { processOf } from './cluster';
import { PAGES } from './pages';
import { api, ask, cluster, expect, pages, test, watch } from './user';

const NORWAY = '{"country":"NO","population":{"$gte":100000}}';

test('by keyboard: sign in, filter, edit while the leader dies, undo', async ({ page }) => {
  const errors = watch(page);
  let bytes = 0;
  page.on('response', async (response) => {
    bytes += Number(response.headers()['content-length'] ?? 0);
  });
  await page.goto(`${pages()}/`);
  await expect(page.locator('input[name=key]')).toBeFocused();
  await page.keyboard.type(process.env.AERODB_TOKEN ?? '');
  await page.keyboard.press('Enter');
  await expect(page.getByRole('heading', { name: 'Overview' })).toBeVisible();
  expect(bytes).toBeLessThan(400_000);

  await page.keyboard.press('Control+k');
  await expect(
    page.getByPlaceholder('Search pages, documents, users, files and actions'),
  ).toBeFocused();
  await page.keyboard.type('cities');
  await expect(page.getByRole('dialog').getByText('cities', { exact: true })).toBeVisible();
  await page.keyboard.press('Enter');
  const grid = page.getByRole('grid');
  await expect(grid.getByRole('row').nth(20)).toBeVisible();
  await page.getByLabel('Filter', { exact: true }).fill(NORWAY);
  await page.keyboard.press('Enter');
  await expect(page.getByText('6 documents')).toBeVisible();
  await expect(page.getByRole('status').getByText('live')).toBeVisible();

  await grid.press('ArrowRight');
  await page.keyboard.press('F2');
  await page.keyboard.type('Nidaros');
  const { leader, nodes } = await cluster();
  const port = nodes.find(({ id }) => id === leader)?.http_addr.split(':')[1] ?? '';
  process.kill(processOf(port), 'SIGKILL');
  await page.keyboard.press('Enter');
  await expect(page.getByText(/Updated name of/)).toBeVisible({ timeout: 20_000 });
  await expect(grid.getByText('Nidaros')).toBeVisible();
  await page.getByRole('button', { name: 'Undo' }).press('Enter');
  await expect(grid.getByText('Nidaros')).toBeHidden();
  await expect(grid.getByText('Trondheim')).toBeVisible();
  expect(errors).toEqual([]);
});

test('a replica becomes the leader', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/cluster`);
  await page.getByRole('button', { name: 'Promote to leader …' }).first().click();
  await page.getByRole('dialog').getByRole('button', { name: 'Promote to leader' }).click();
  await expect(page.getByText(/Node \d is now the leader/)).toBeVisible({ timeout: 20_000 });
});

test('two people edit one document, and neither overwrites the other unseen', async ({
  signedIn: page,
}) => {
  await ask('PUT', '/api/cities/shared', { name: 'A', note: 'old', big: 1 });
  await page.goto(`${pages()}/collections/cities?filter={"name":"A"}&doc=shared`);
  await page.getByLabel('name', { exact: true }).fill('Mine');
  await ask('PATCH', '/api/cities/shared', { note: 'theirs' });
  await expect(page.getByText('Saving keeps both')).toBeVisible();
  await page.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByText('Saved Mine')).toBeVisible();
  const both = await (await ask('GET', '/api/cities/shared')).json();
  expect(both).toMatchObject({ name: 'Mine', note: 'theirs', big: 1 });

  await page.getByLabel('name', { exact: true }).fill('Mine again');
  await ask('PATCH', '/api/cities/shared', { name: 'Theirs' });
  await expect(page.getByText('You both changed name')).toBeVisible();
  await page.getByRole('button', { name: 'Discard' }).click();
  await expect(page.getByLabel('name', { exact: true })).toHaveValue('Theirs');
});

test('a deleted document comes back', async ({ signedIn: page }) => {
  const before = await (await ask('GET', '/api/cities/3143244')).text();
  await page.goto(`${pages()}/collections/cities?doc=3143244`);
  await page.getByRole('button', { name: 'Delete' }).click();
  await expect(page.getByText('Deleted Oslo')).toBeVisible();
  await page.goto(`${pages()}/collections/cities?doc=3143244`);
  await page.getByRole('button', { name: 'Restore' }).first().click();
  await expect(page.getByText(/Restored Oslo to the version/)).toBeVisible();
  const own = (text: string) => text.replaceAll(/"_\w+":[^,]+,/g, '');
  expect(own(await (await ask('GET', '/api/cities/3143244')).text())).toBe(own(before));
});

test('a history begins with the newest versions', async ({ signedIn: page }) => {
  await ask('POST', '/admin/collections', { name: 'counters' });
  for (let n = 1; n <= 60; n += 1) await ask('PUT', '/api/counters/a', { n });
  await page.goto(`${pages()}/collections/counters?doc=a&panel=history`);
  const restore = page.getByRole('button', { name: 'Restore', exact: true });
  await expect(restore).toHaveCount(48);
  await page.getByRole('button', { name: 'Older versions' }).click();
  await expect(restore).toHaveCount(59);
  await expect(page.getByText('created', { exact: true })).toBeVisible();
  // A new version takes none of the others away.
  await ask('PUT', '/api/counters/a', { n: 61 });
  await expect(restore).toHaveCount(60);
});

test('the focus returns once documents are deleted together', async ({ signedIn: page }) => {
  await ask('POST', '/admin/collections', { name: 'leftovers' });
  for (const id of ['a', 'b', 'c']) await ask('PUT', `/api/leftovers/${id}`, { n: 1 });
  await page.goto(`${pages()}/collections/leftovers`);
  const grid = page.getByRole('grid');
  const form = page.getByRole('dialog', { name: 'Delete documents' });
  const row = (id: string) => page.getByLabel(`Select ${id}`, { exact: true });
  await expect(row('c')).toBeVisible();
  await grid.press('Delete');
  await form.getByRole('button', { name: 'Delete 1 document' }).click();
  await expect(row('a')).toBeHidden();
  await expect(grid).toBeFocused();
});

test('a link signs in once', async ({ page, browser }) => {
  const { code } = await (await ask('POST', '/admin/sign-in-codes')).json();
  const link = `${pages()}/documents/cities#code=${code}`;
  await page.goto(link);
  await expect(page.getByRole('grid')).toBeVisible();
  expect(page.url()).not.toContain(code);
  const other = await browser.newPage();
  await other.goto(link);
  await expect(other.getByText('the sign-in link has expired or was already used')).toBeVisible();
  await other.close();
});

test('a file is tried, imported, and its bad lines are named', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/collections`);
  await page.getByRole('button', { name: 'New collection' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('rivers');
  await page.getByRole('dialog').getByRole('button', { name: 'Create' }).click();
  await page.getByRole('tab', { name: 'Import and export' }).click();
  const text = 'name;length_km\nGlomma;621,5\nMjøsa\nLågen;359\n';
  const file = { name: 'rivers.csv', mimeType: 'text/csv', buffer: Buffer.from(text) };
  await page.locator('input[type=file]').setInputFiles(file);
  await expect(page.getByText('2 documents can be imported, 1 line cannot')).toBeVisible();
  await expect(page.getByText(/line 3: the row has 1 values/)).toBeVisible();
  await page.getByRole('button', { name: 'Import 2 documents' }).click();
  await expect(page.getByText('2 inserted, 0 replaced, 1 rejected')).toBeVisible();

  // A quote that is never closed takes the rest of the file with it, and says so.
  const open = 'name;length_km\nTana;361\n"Namsen;228\nNumedalslågen;359\n';
  await page.locator('input[type=file]').setInputFiles({ ...file, buffer: Buffer.from(open) });
  await expect(page.getByText('1 document can be imported, 2 lines cannot')).toBeVisible();
  const saving = page.waitForEvent('download');
  await page.getByRole('button', { name: 'Download rejected lines' }).click();
  const saved = await (await saving).path();
  expect(readFileSync(saved, 'utf8')).toBe('name;length_km\n"Namsen;228\nNumedalslågen;359');
  const found = await (await ask('GET', '/api/rivers?order=name&select=name,length_km')).json();
  expect(found.items).toMatchObject([{ name: 'Glomma', length_km: 621.5 }, { name: 'Lågen' }]);
});

test('a file keeps its ids when its dates are read later', async ({ signedIn: page }) => {
  const due = { type: 'string', format: 'date' };
  await ask('POST', '/admin/collections', { name: 'deadlines', schema: { properties: { due } } });
  await page.goto(`${pages()}/collections/deadlines?tab=import`);
  const buffer = Buffer.from('ID;due\na;24.12.2026\nb;25.12.2026\n');
  const file = { name: 'deadlines.csv', mimeType: 'text/csv', buffer };
  await page.locator('input[type=file]').setInputFiles(file);
  await page.getByRole('button', { name: /^31\.12\.2024/ }).click();
  await page.getByRole('button', { name: 'Import 2 documents' }).click();
  await expect(page.getByText('2 inserted, 0 replaced, 0 rejected')).toBeVisible();
  const { items } = await (await ask('GET', '/api/deadlines')).json();
  expect(items).toMatchObject([{ id: 'a', due: '2026-12-24' }, { id: 'b' }]);
});

test('copied code returns what the page shows', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/collections/cities?filter=${NORWAY}&order=population.desc`);
  await expect(page.getByRole('grid').getByText('Oslo').first()).toBeVisible();
  await page.getByRole('button', { name: 'Code' }).click();
  const env = {
    ...process.env,
    PATH: `${process.env.AERODB_BIN?.replace(/\/[^/]+$/, '')}:${process.env.PATH}`,
  };
  const programs = {
    curl: ['bash', '-c'],
    JavaScript: ['node', '--input-type=module', '-e'],
    Python: ['python3', '-c'],
    aerodb: ['bash', '-c'],
  };
  for (const [name, [program = '', ...words]] of Object.entries(programs)) {
    await page.getByRole('tab', { name }).click();
    const code = await page.getByRole('region', { name }).innerText();
    const printed = execFileSync(program, [...words, code], { env, encoding: 'utf8' });
    const cities = ['Oslo', 'Bergen', 'Trondheim', 'Stavanger', 'Kristiansand', 'Drammen'];
    const places = cities.map((city) => printed.indexOf(city));
    expect(places, `${name}: ${printed}`).toEqual(places.toSorted((a, b) => a - b));
    expect(places[0], `${name}: ${printed}`).toBeGreaterThan(0);
  }
});

/** How often a page is measured before its faults count, and the pause in between. */
const MEASUREMENTS = 3;
const PAUSE_MS = 500;
/** For a busy machine: a page that is loaded is measured at once. */
const eventually = expect.configure({ timeout: 60_000 });

/**
 * Serious faults of accessibility that last. A fault of a moment, such as a colour that is still
 * changing, is gone when the page is measured again.
 */
async function serious(page: Page, path: string, axe: AxeBuilder): Promise<string[]> {
  for (let measurement = 1; ; measurement += 1) {
    const { violations } = await axe.analyze();
    const faults = violations
      .filter(({ impact }) => /serious|critical/.test(impact ?? ''))
      .flatMap(({ id, nodes }) => nodes.map(({ html }) => `${path}: ${id}: ${html}`));
    if (faults.length === 0 || measurement === MEASUREMENTS) return faults;
    await page.waitForTimeout(PAUSE_MS);
  }
}

/** The faults of a page in both themes, once it has loaded what it shows. */
async function faults(page: Page, path: string): Promise<string[]> {
  await page.emulateMedia({ reducedMotion: 'reduce', colorScheme: 'light' });
  await page.goto(pages() + path);
  await eventually(page.getByRole('heading', { level: 1 }), path).toBeVisible();
  await eventually(page.getByRole('main'), path).toHaveAttribute('aria-busy', 'false');
  const loaders = page.locator('.mantine-Loader-root, .mantine-Skeleton-root');
  await eventually(loaders.filter({ visible: true }), path).toHaveCount(0);
  const light = await serious(page, path, accessibilityScan(page));
  await page.emulateMedia({ colorScheme: 'dark' });
  await eventually(page.locator('html')).toHaveAttribute('data-mantine-color-scheme', 'dark');
  // The rest does not depend on the theme.
  const contrast = accessibilityScan(page).withRules(['color-contrast']);
  return [...light, ...(await serious(page, path, contrast))];
}

test('no serious fault of accessibility on any page in either theme', async ({
  signedIn: page,
  context,
}) => {
  test.setTimeout(600_000);
  const waiting = [...PAGES];
  const all: string[] = [];
  async function check(tab: Page) {
    for (let path = waiting.shift(); path; path = waiting.shift())
      all.push(...(await faults(tab, path)));
  }
  await Promise.all([check(page), check(await context.newPage())]);
  expect(all).toEqual([]);
});

test('without a majority a new tab says what is missing', async ({ signedIn: page }) => {
  const here = new URL(api()).port;
  const { nodes } = await cluster();
  const others = nodes
    .map(({ http_addr }) => http_addr.split(':')[1] ?? '')
    .filter((port) => port !== here);
  const stopped = others.map(processOf);
  for (const pid of stopped) process.kill(pid, 'SIGSTOP');
  try {
    await page.goto(`${pages()}/`);
    await expect(page.getByText('Quorum lost: 1 of 3 nodes can vote')).toBeVisible({
      timeout: 20_000,
    });
    for (const port of others)
      await expect(page.getByText(`127.0.0.1:${port}`).first()).toBeVisible();
  } finally {
    for (const pid of stopped) process.kill(pid, 'SIGCONT');
  }
  await expect(page.getByText('Quorum lost: 1 of 3 nodes can vote')).toBeHidden({
    timeout: 20_000,
  });
});

test('an admin signs in with a password', async ({ page }) => {
  const password = 'a long password for tests';
  const env = { ...process.env, AERODB_ADMIN_PASSWORD: password };
  execFileSync(process.env.AERODB_BIN ?? '', ['admin', 'create', 'ada@example.com'], { env });
  await page.goto(`${pages()}/collections`);
  await page.getByText('Admin account').click();
  await page.locator('input[name=email]').fill('ada@example.com');
  await page.locator('input[name=password]').fill(password);
  await page.getByRole('button', { name: 'Sign in' }).click();
  await expect(page.getByRole('heading', { name: 'Collections' })).toBeVisible();
});

test('a table that comes back shows what has changed meanwhile', async ({ signedIn: page }) => {
  await ask('POST', '/admin/collections', { name: 'returns' });
  await ask('PUT', '/api/returns/a', { kind: 'tea', price: 'old price' });
  await ask('PUT', '/api/returns/b', { kind: 'milk', price: 'fair' });
  const table = page.getByRole('grid');
  await page.goto(`${pages()}/collections/returns`);
  await expect(table.getByText('old price')).toBeVisible();
  await page.getByLabel('Filter', { exact: true }).fill('{"kind":"milk"}');
  await page.keyboard.press('Enter');
  await expect(table.getByText('old price')).toBeHidden();
  await expect(page.getByRole('status').getByText('live')).toBeVisible();
  await ask('PUT', '/api/returns/a', { kind: 'tea', price: 'new price' });
  // Its event tells that the feed has gone beyond the change that the filter hides.
  await ask('PUT', '/api/returns/b', { kind: 'milk', price: 'higher' });
  await expect(table.getByText('higher')).toBeVisible();
  await page.getByRole('button', { name: 'Clear filter' }).click();
  await expect(table.getByText('new price')).toBeVisible();
});
