/** The manual's to-do app keeps working offline, in two tabs. */
import { existsSync, readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, type Page, test } from '@playwright/test';
import { api, ask } from './user';

const example = '../../docs/examples/offline';
const library = join(
  process.env.AERODB_NPM ?? '',
  'node_modules/@supabase/supabase-js/dist/umd/supabase.js',
);
const types: Record<string, string> = { html: 'text/html', js: 'text/javascript' };

test.describe('an app without a network', () => {
  let server: Server;
  test.skip(!existsSync(library), 'supabase-js is not in AERODB_NPM');
  test.afterEach(() => server.close());

  test('starts, reads and writes, and agrees afterwards', async ({ context }) => {
    await ask('POST', '/admin/collections', {
      name: 'todos',
      client_history: true,
      defaults: { owner: '$auth.uid' },
    });
    const using = { owner: '$auth.uid', task: { $ne: 'Beer' } };
    const own = { name: 'own', operation: 'all', using };
    await ask('POST', '/admin/collections/todos/policies', own);
    const { key } = await (
      await ask('POST', '/admin/api-keys', { name: 'todos', kind: 'publishable' })
    ).json();
    const files: Record<string, string | Buffer> = {
      'supabase.js': readFileSync(library),
      'offline.js': await (await fetch(`${api()}/offline.js`)).text(),
      'config.js': `export const url = '${api()}', key = 'wrong'`,
    };
    server = createServer((request, response) => {
      const name = request.url?.slice(1) || 'index.html';
      response.setHeader('Content-Type', types[name.split('.').at(-1) ?? ''] ?? 'image/svg+xml');
      const file = join(example, name);
      response.statusCode = files[name] || existsSync(file) ? 200 : 404;
      response.end(files[name] ?? (existsSync(file) ? readFileSync(file) : ''));
    });
    await new Promise<void>((ready) => server.listen(0, '127.0.0.1', ready));
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;

    const add = async (page: Page, task: string) => {
      await page.getByPlaceholder('What is to be done?').fill(task);
      await page.getByRole('button', { name: 'Add' }).click();
      await expect(page.getByRole('checkbox', { name: task })).toBeVisible();
    };
    const first = await context.newPage();
    await first.goto(url);
    // A mistake in the app's files is not kept on the device.
    await first.evaluate('navigator.serviceWorker.ready');
    files['config.js'] = `export const url = '${api()}', key = '${key}'`;
    await first.reload();
    await first.getByPlaceholder('Email').fill('offline@app.example');
    await first.getByPlaceholder('Password').fill('correct horse');
    await context.setOffline(true);
    await first.getByRole('button', { name: 'Sign up' }).click();
    await expect(first.getByRole('alert')).toHaveText(/There is no connection/);
    await context.setOffline(false);
    await first.getByRole('button', { name: 'Sign up' }).click();
    await add(first, 'Tea');
    await expect(first.locator('#status')).toHaveText('synced');

    await context.setOffline(true);
    await add(first, 'Milk');
    await first.close();
    const [one, two] = [await context.newPage(), await context.newPage()];
    await Promise.all([one.goto(url), two.goto(url)]);
    await one.getByRole('checkbox', { name: 'Milk' }).check();
    await expect(two.getByRole('checkbox', { name: 'Milk' })).toBeChecked();
    await add(two, 'Bread');
    await expect(one.getByRole('checkbox', { name: 'Bread' })).toBeVisible();

    await context.setOffline(false);
    const agrees = (page: Page) =>
      expect(page.locator('#status')).toHaveText('synced', { timeout: 2_000 });
    await Promise.all([one, two].map(agrees));
    const { items } = await (await ask('GET', '/api/todos?order=created_at')).json();
    expect(items.map(({ task, done }: { task: string; done: boolean }) => [task, done])).toEqual([
      ['Tea', false],
      ['Milk', true],
      ['Bread', false],
    ]);

    // A refusal is said in words for users.
    await one.getByPlaceholder('What is to be done?').fill('Beer');
    await one.getByRole('button', { name: 'Add' }).click();
    const refusal = 'Your change of “Beer” was not saved: you may not do this.';
    await expect(one.getByText(refusal)).toBeVisible();
    await one.getByRole('button', { name: 'OK' }).click();
    await expect(one.getByText(refusal)).toBeHidden();

    // A new password ends the sessions: the app asks for it, and has kept what is unsent.
    const auth = async (method: string, path: string, token: string, body: object) => {
      const headers = {
        apikey: key,
        Authorization: `Bearer ${token}`,
        'Content-Type': 'application/json',
      };
      const answer = await fetch(`${api()}/auth/v1/${path}`, {
        method,
        headers,
        body: JSON.stringify(body),
      });
      expect(answer.ok, `${method} ${path}: ${answer.status}`).toBe(true);
      return answer;
    };
    const former = { email: 'offline@app.example', password: 'correct horse' };
    const elsewhere = await auth('POST', 'token?grant_type=password', key, former);
    const { access_token } = await elsewhere.json();
    await auth('PUT', 'user', access_token, { password: 'battery staple' });
    await add(one, 'Salt');
    await expect(one.getByText('Your session has ended.')).toBeVisible();
    await one.getByRole('button', { name: 'Sign out' }).click();
    await one.getByRole('button', { name: 'Stay signed in' }).click();
    await expect(one.getByPlaceholder('Email')).toHaveValue('offline@app.example');
    await one.getByPlaceholder('Password').fill('battery staple');
    await one.getByRole('button', { name: 'Sign in', exact: true }).click();
    await expect(one.locator('#status')).toHaveText('synced');
    await expect(one.getByPlaceholder('Email')).toBeHidden();
    const salt = await (await ask('GET', '/api/todos?filter={"task":"Salt"}')).json();
    expect(salt.items).toHaveLength(1);

    // Nothing stays on the device, whatever the other tab does.
    await one.getByRole('button', { name: 'Sign out' }).click();
    for (const page of [one, two]) await expect(page.getByPlaceholder('Email')).toBeVisible();
    const copies = () => one.evaluate(async () => (await indexedDB.databases()).length);
    await expect.poll(copies).toBe(0);
  });
});
