import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Page } from '@playwright/test';
import { api, ask, expect, pages, test } from './user';

const CLICKS_MAX = 60;
const PASSWORD = 'correct horse';
const PIXEL =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
/** Windows-1252, as spreadsheets write it. */
const LINES = Buffer.from(
  'title;due\nMilch für Jörg;2026-12-24\nWrong date;31.02.2026\nToo long;2026-12-25;more;cells\nÄpfel;2026-12-26\n',
  'latin1',
);

/** A receiver of webhooks that refuses until it is told to accept. */
async function receiver() {
  const state = { accepts: false, accepted: [] as string[], url: '', close: () => {} };
  const server = createServer(async (request, response) => {
    let body = '';
    for await (const part of request) body += part;
    if (state.accepts) state.accepted.push(JSON.parse(body).record?.title);
    response.writeHead(state.accepts ? 200 : 500).end();
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  state.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  state.close = () => server.close();
  return state;
}

/** A request with the rights of a user. */
async function signIn(email: string) {
  const headers = { 'Content-Type': 'application/json' };
  const body = JSON.stringify({ email, password: PASSWORD });
  const path = '/auth/v1/token?grant_type=password';
  const signedIn = await fetch(api() + path, { method: 'POST', headers, body });
  const { access_token } = await signedIn.json();
  return (path: string, init: RequestInit = {}) =>
    fetch(api() + path, {
      ...init,
      headers: { ...headers, Authorization: `Bearer ${access_token}` },
    });
}

async function newUser(page: Page, email: string) {
  await page.getByRole('button', { name: 'New user' }).click();
  const form = page.getByRole('dialog', { name: 'New user' });
  await form.getByRole('textbox', { name: 'Email' }).fill(email);
  await form.getByRole('textbox', { name: 'Password' }).fill(PASSWORD);
  await page.keyboard.press('Enter');
  await expect(page.getByText(`Created ${email}`)).toBeVisible();
  await expect(form).toBeHidden();
}

async function choose(page: Page, button: string, name: string, buffer: Buffer) {
  const chooser = page.waitForEvent('filechooser');
  await page.getByRole('button', { name: button }).click();
  await (await chooser).setFiles({ name, mimeType: '', buffer });
}

async function newItem(page: Page, title: string, owner: string, picture?: Buffer) {
  await page.getByRole('button', { name: 'New', exact: true }).click();
  const form = page.getByRole('dialog', { name: 'New document in chores' });
  await form.getByRole('textbox', { name: 'title' }).fill(title);
  if (picture) {
    await choose(page, 'Choose a file', 'cat.png', picture);
    await expect(form.getByRole('img', { name: 'cat.png' })).toBeAttached();
  }
  await form.getByPlaceholder('Choose a user').click();
  await page.getByRole('option', { name: owner }).click();
  await form.getByRole('button', { name: 'Insert' }).click();
  await expect(page.getByText(`Inserted ${title}`)).toBeVisible();
}

test('a newcomer builds a shared list without JSON, in few clicks', async ({ signedIn: page }) => {
  let clicks = 0;
  await page.exposeFunction('countClick', () => {
    clicks += 1;
  });
  await page.addInitScript('addEventListener("pointerdown", () => countClick(), true)');
  const menu = (name: string) =>
    page.getByRole('navigation', { name: 'Main' }).getByRole('link', { name, exact: true }).click();
  const hook = await receiver();

  await page.goto(`${pages()}/collections`);
  await page.getByRole('button', { name: 'New collection' }).click();
  const form = page.getByRole('dialog', { name: 'New collection' });
  await form.getByRole('textbox', { name: /^Name/ }).fill('chores');
  const fields = { title: 'Text', due: 'Date', picture: 'File', owner: 'User' };
  for (const [index, [name, type]] of Object.entries(fields).entries()) {
    const field = form.getByRole('textbox', { name: `Field ${index + 1}` });
    await field.fill(name);
    if (type !== 'Text') {
      await form.getByRole('combobox', { name: `Type of ${name}` }).click();
      await page.getByRole('option', { name: type, exact: true }).click();
    }
    if (name !== 'owner') await field.press('Enter');
  }
  await form.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByText('No documents yet')).toBeVisible();

  await menu('Auth');
  await newUser(page, 'mia@example.org');
  await newUser(page, 'leo@example.org');

  await menu('Functions');
  await page.getByRole('button', { name: 'New webhook' }).click();
  const webhook = page.getByRole('dialog', { name: 'New webhook' });
  await webhook.getByLabel('Name').fill('shop');
  await webhook.getByLabel('URL').fill(hook.url);
  await webhook.getByRole('combobox', { name: 'Collection' }).click();
  await page.getByRole('option', { name: 'chores' }).click();
  await webhook.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByText('Created shop')).toBeVisible();

  await menu('Data');
  await menu('chores');
  await newItem(page, 'Feed the cat', 'mia@example.org', Buffer.from(PIXEL, 'base64'));
  await newItem(page, 'Walk the dog', 'leo@example.org');

  await page.getByRole('tab', { name: 'Policies' }).click();
  await page.getByRole('button', { name: 'New policy' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('heading', { name: 'own documents' })).toBeVisible();
  const caller = page.getByRole('combobox', { name: 'User' }).first();
  for (const [email, title] of [
    ['mia@example.org', 'Feed the cat'],
    ['leo@example.org', 'Walk the dog'],
  ] as const) {
    await caller.click();
    await caller.fill(email);
    await caller.press('Enter');
    await expect(page.getByRole('cell', { name: title })).toBeVisible();
    await expect(page.getByText('1 document visible')).toBeVisible();
    const items = (await (await (await signIn(email))('/api/chores')).json()).items;
    expect(items).toMatchObject([{ title }]);
  }

  await page.getByRole('tab', { name: 'Import and export' }).click();
  await choose(page, 'CSV, JSON or JSON Lines file', 'chores.csv', LINES);
  await expect(page.getByText('line 2 is not valid UTF-8')).toBeVisible();
  await page.getByRole('combobox', { name: 'Encoding' }).click();
  await page.getByRole('option', { name: 'Western Europe (Windows-1252)' }).click();
  await expect(page.getByText('2 documents can be imported, 2 lines cannot')).toBeVisible();
  await page.getByRole('button', { name: 'Import 2 documents' }).click();
  await expect(page.getByText('2 inserted, 0 replaced, 2 rejected')).toBeVisible();
  await expect(page.getByText('line 3: due: "31.02.2026" is not a date')).toBeVisible();
  await expect(
    page.getByText('line 4: the row has 4 values, but there are 2 columns'),
  ).toBeVisible();

  await menu('Functions');
  await page.getByRole('button', { name: 'Deliveries for shop' }).click();
  await expect(page.getByText(/^the receiver returned 500/).first()).toBeVisible();
  const again = page.getByRole('button', { name: 'Retry pending deliveries' });
  await expect(again).toBeVisible({ timeout: 15_000 });
  hook.accepts = true;
  await again.click();
  await expect.poll(() => hook.accepted).toContain('Feed the cat');

  await page.getByRole('button', { name: 'New function' }).click();
  const code = page.getByRole('dialog', { name: 'New function' });
  await code.getByLabel('Name').fill('reader');
  await code.getByRole('combobox', { name: 'Template' }).click();
  await page.getByRole('option', { name: 'Read documents as the caller' }).click();
  await code.getByRole('button', { name: 'Create' }).click();
  await page.getByRole('button', { name: 'Invoke', exact: true }).click({ timeout: 30_000 });
  await expect(page.getByRole('region', { name: 'Response' })).toContainText('"items"');

  const all = await (await ask('GET', '/api/chores?order=title')).json();
  const titles = all.items.map(({ title }: { title: string }) => title);
  expect(titles.sort()).toEqual(['Feed the cat', 'Milch für Jörg', 'Walk the dog', 'Äpfel']);
  const { id } = all.items.find(({ title }: { title: string }) => title === 'Feed the cat');
  const change = { method: 'PATCH', body: '{"title":"Mine"}' };
  expect((await (await signIn('leo@example.org'))(`/api/chores/${id}`, change)).ok).toBe(false);
  expect((await (await signIn('mia@example.org'))(`/api/chores/${id}`, change)).ok).toBe(true);
  hook.close();
  expect(clicks).toBeGreaterThan(30);
  expect(clicks).toBeLessThanOrEqual(CLICKS_MAX);
});
