/** The storage policies, secrets, function logs and users of a SQL project. */
import { processOf } from './cluster';
import { checkAppearance, click, findField, open, runSql, submit } from './sqlProject';
import { api, ask, cluster, expect, test } from './user';

test('storage policies are edited as SQL', async ({ signedIn: page }) => {
  await runSql("create policy readers on storage.objects for select using (bucket_id = 'none')");
  await open(page, '/files?tab=policies');
  await expect(page.getByRole('row', { name: /^readers/ })).toContainText("bucket_id = 'none'");
  const name = 'Users manage their folder in pictures';
  await click(page, 'New policy');
  await findField(page, 'Template').selectOption(name);
  await submit(page);
  const list = "select policyname from pg_policies where tablename = 'objects' order by cmd";
  expect(await runSql(list)).toEqual([[name], ['readers']]);
  await checkAppearance(page, 'storage-policies');
  for (const policy of [name, 'readers']) {
    await click(page, `Drop ${policy}`);
    await submit(page);
  }
  expect(await runSql(list)).toEqual([]);
});

test('a secret reaches a function, whose stack trace reads from the top', async ({
  signedIn: page,
}) => {
  await open(page, '/secrets');
  await click(page, 'New secret');
  await findField(page, 'Name').fill('GREETING');
  await findField(page, 'Value').fill('sesame');
  expect(await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]))).not.toContain(
    'sesame',
  );
  await submit(page);
  await checkAppearance(page, 'secrets');

  const body = `function inner() { console.error(new Error('traced')); }
function outer() { inner(); }
Deno.serve(() => { outer(); return new Response(Deno.env.get('GREETING')); });`;
  const headers = {
    Authorization: `Bearer ${process.env.AERODB_TOKEN}`,
    'Content-Type': 'text/javascript',
  };
  await fetch(`${api()}/admin/functions/greeter`, { method: 'PUT', headers, body });
  const invoke = async () => (await ask('GET', '/functions/v1/greeter')).text();
  expect(await invoke()).toBe('sesame');
  await open(page, '/functions/greeter?tab=logs');
  await expect(page.getByRole('log')).toContainText(/traced.*inner.*outer/s);
  await checkAppearance(page, 'function-logs');

  await open(page, '/secrets');
  await click(page, 'Delete GREETING');
  await click(page, 'Delete');
  await expect(page.getByText('No secrets yet')).toBeVisible();
  expect(await invoke()).toBe('');
  await ask('DELETE', '/admin/functions/greeter');
});

test('the list of users shows their IDs', async ({ signedIn: page }) => {
  const { id } = await (
    await ask('POST', '/auth/v1/admin/users', { email: 'listed@example.com' })
  ).json();
  await open(page, '/users');
  await expect(page.getByRole('row', { name: /listed@example/ })).toContainText(id);
  await checkAppearance(page, 'users');
  await ask('DELETE', `/auth/v1/admin/users/${id}`);
});

test('an unreachable node shows how far it is behind', async ({ signedIn: page }) => {
  const { leader, nodes } = await cluster();
  const node = nodes.find(({ id, http_addr }) => id !== leader && !api().endsWith(http_addr));
  const pid = processOf(node?.http_addr.split(':')[1] ?? '');
  await open(page, '/cluster');
  const card = page.getByRole('region', { name: `Node ${node?.id}`, exact: true });
  process.kill(pid, 'SIGSTOP');
  try {
    await ask('PUT', '/api/cities/missed', {});
    await ask('DELETE', '/api/cities/missed');
    await expect(card).toContainText(/unreachable.*\d+ entries.*behind/, { timeout: 30_000 });
    await checkAppearance(page, 'unreachable-node');
  } finally {
    process.kill(pid, 'SIGCONT');
  }
  await expect(card).toContainText('healthy', { timeout: 30_000 });
});
