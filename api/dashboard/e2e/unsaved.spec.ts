import type { Page } from '@playwright/test';
import { processOf } from './cluster';
import { api, ask, expect, pages, signInAsAdmin, test, totp, watch } from './user';

const titleOf = (page: Page) => page.getByLabel('title', { exact: true });

test('what was typed outlives a reload, a closed tab and a dead node', async ({
  signedIn: page,
  context,
}) => {
  await ask('POST', '/admin/collections', { name: 'drafts' });
  await ask('PUT', '/api/drafts/a', { title: 'Old', note: 'short' });
  await page.goto(`${pages()}/collections/drafts`);
  await page.getByRole('grid').getByText('short').dblclick();
  await page.getByLabel('note of a').fill('half a sentence');
  await page.reload();
  const cell = page.getByRole('status', { name: 'Unsaved note of a' });
  await expect(cell).toContainText('half a sentence');

  await page.goto(`${pages()}/collections/drafts?doc=a`);
  await titleOf(page).fill('Half a title');
  await page.close();
  const next = await context.newPage();
  await next.goto(`${pages()}/collections/drafts?doc=a`);
  await expect(titleOf(next)).toHaveValue('Half a title');
  await expect(next.getByRole('status').getByText('live')).toBeVisible();

  process.kill(processOf(new URL(api()).port), 'SIGKILL');
  await next.getByRole('button', { name: 'Save', exact: true }).click();
  await expect(next.getByText('Saved Half a title')).toBeVisible({ timeout: 20_000 });
  await next.getByRole('button', { name: 'Save edit' }).click();
  await expect(next.getByRole('grid').getByText('half a sentence')).toBeVisible({
    timeout: 20_000,
  });
  await expect(next.getByRole('status', { name: /^Unsaved/ })).toHaveCount(0);
  await expect(async () => {
    const { items } = await (await ask('GET', '/api/drafts/a/_history')).json();
    expect(items).toHaveLength(3);
  }).toPass();
});

/** The forms of a new app: page, button, window, and a field with a text of it. */
const FORMS = [
  ['collections', 'New collection', 'New collection', /^Name/, 'chores'],
  ['collections/steps', 'New', 'New document in steps', 'title', 'Feed the cat'],
  ['functions', 'New webhook', 'New webhook', 'Name', 'shop'],
  ['functions', 'New function', 'New function', 'Name', 'reader'],
] as const;

test('each form of a new app outlives a reload', async ({ signedIn: page }) => {
  const schema = { properties: { title: { type: 'string' } } };
  await ask('POST', '/admin/collections', { name: 'steps', schema });
  for (const [path, button, name, label, text] of FORMS) {
    await page.goto(`${pages()}/${path}`);
    const open = page.getByRole('button', { name: button, exact: true });
    const field = page.getByRole('dialog', { name }).getByRole('textbox', { name: label });
    await open.click();
    await field.fill(text);
    await page.reload();
    await open.click();
    await expect(field, name).toHaveValue(text);
  }
});

test('settings of sign-in outlive a reload', async ({ signedIn: page }) => {
  for (const [tab, label, text] of [
    ['general', 'Site URL', 'https://unsaved.example'],
    ['mails', 'Sender', 'App <unsaved@app.example>'],
  ] as const) {
    await page.goto(`${pages()}/sign-in?tab=${tab}`);
    const field = page.getByLabel(label, { exact: true });
    await field.fill(text);
    await page.reload();
    await expect(field).toHaveValue(text);
    await page.getByRole('button', { name: 'Discard' }).click();
    await expect(field).not.toHaveValue(text);
  }
});

/** A second factor of this admin: its secret. */
async function addFactor(email: string, password: string): Promise<string> {
  const begin = await ask('POST', '/auth/v1/token?grant_type=password', { email, password });
  const { access_token } = await begin.json();
  const post = async (path: string, body: object) => {
    const headers = {
      Authorization: `Bearer ${access_token}`,
      'Content-Type': 'application/json',
    };
    const init = { method: 'POST', headers, body: JSON.stringify(body) };
    const answer = await fetch(`${api()}/auth/v1/factors${path}`, init);
    expect(answer.ok, `${path}: ${answer.status}`).toBe(true);
    return answer.json();
  };
  const { id, totp: made } = await post('', { factor_type: 'totp', friendly_name: 'Phone' });
  const { id: challenge_id } = await post(`/${id}/challenge`, {});
  // No code counts twice: the next ones are for signing in.
  await post(`/${id}/verify`, { challenge_id, code: totp(made.secret, -1) });
  return made.secret;
}

test('a form goes on after a new sign-in with a second factor', async ({ page }) => {
  const errors = watch(page);
  const [email, password] = ['mary@example.com', 'correct horse'];
  const admin = { email, password, role: 'admin', operator_role: 'owner', email_confirm: true };
  const { id } = await (await ask('POST', '/auth/v1/admin/users', admin)).json();
  const secret = await addFactor(email, password);
  const enter = async (ahead: number) => {
    await page.getByRole('textbox', { name: 'Code' }).fill(totp(secret, ahead));
    await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  };
  await signInAsAdmin(page, email, password);
  await enter(0);
  await page.getByRole('link', { name: 'Data', exact: true }).click();
  await page.getByRole('button', { name: 'New collection' }).click();
  const form = page.getByRole('dialog', { name: 'New collection' });
  await form.getByRole('textbox', { name: /^Name/ }).fill('resumed');

  await ask('DELETE', `/auth/v1/admin/users/${id}/sessions`);
  await expect(page.getByText('Your session has ended')).toBeVisible();
  await page.getByRole('textbox', { name: 'Email' }).fill(email);
  await page.getByRole('textbox', { name: 'Password' }).fill(password);
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  await enter(1);
  await form.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByText('No fields yet')).toBeVisible();
  expect(errors).toEqual([]);
});
