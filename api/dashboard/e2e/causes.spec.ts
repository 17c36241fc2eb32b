/** From a symptom to its cause, and the operations that follow from it. */
import { api, ask, expect, pages, test } from './user';

const authorization = () => ({ Authorization: `Bearer ${process.env.AERODB_TOKEN}` });

test('the cause of a failed RPC is one click from the overview', async ({ signedIn: page }) => {
  await ask('POST', '/admin/sql', {
    sql: `create function reserve_seat(seat text) returns void language plpgsql
      as $$ begin raise exception 'seat % is already reserved', seat; end $$`,
  });
  const failed = await fetch(`${api()}/rest/v1/rpc/reserve_seat`, {
    method: 'POST',
    headers: { ...authorization(), 'Content-Type': 'application/json' },
    body: JSON.stringify({ seat: 'private-14C' }),
  });
  expect(failed.status).toBe(400);

  await page.goto(pages());
  const row = page
    .getByRole('region', { name: 'Recent errors' })
    .getByRole('row', { name: /POST \/rest\/v1\/rpc\/reserve_seat/ });
  await expect(row).toContainText('P0001: seat … is already reserved');
  await row.getByRole('link').click();
  const request = page.getByRole('dialog', { name: 'Request' });
  await expect(request.getByText('seat … is already reserved')).toBeVisible();
  await expect(request.getByRole('row', { name: 'Function reserve_seat' })).toBeVisible();
  await expect(request).not.toContainText('private-14C');
  await ask('POST', '/admin/sql', { sql: 'drop function reserve_seat(text)' });
});

test('an alert is created from a preset', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/alerts`);
  await page.getByRole('button', { name: 'New rule' }).click();
  const form = page.getByRole('dialog', { name: 'New rule' });
  await form.getByRole('radio', { name: 'Latency' }).check();
  await form.getByLabel('Threshold').fill('9000');
  await form.getByRole('button', { name: 'Save' }).click();
  const rules = page.getByRole('region', { name: 'Rules' });
  await expect(rules).toContainText('The p99 latency of app requests is more than 9 s.');
  await expect(rules).not.toContainText('{');
  await ask('DELETE', '/admin/alerts/rules/latency');
});

test('a bundled function shows its source, mapped frames and cold starts', async ({
  signedIn: page,
}) => {
  const map = {
    version: 3,
    sources: ['index.ts'],
    sourcesContent: ['// The original.\nDeno.serve((): never => { throw new Error("no"); });\n'],
    mappings: ';AACA',
  };
  const encoded = Buffer.from(JSON.stringify(map)).toString('base64');
  const deployed = await fetch(`${api()}/admin/functions/bundled`, {
    method: 'PUT',
    headers: { ...authorization(), 'Content-Type': 'text/javascript' },
    body: `// Bundled.\nDeno.serve(()=>{throw new Error("no")});\n//# sourceMappingURL=data:application/json;base64,${encoded}\n`,
  });
  expect(deployed.status).toBe(200);

  await page.goto(`${pages()}/functions/bundled`);
  await expect(page.getByRole('textbox', { name: 'Source' })).toContainText('// The original.');
  await page.getByRole('button', { name: 'Invoke', exact: true }).click();
  await expect(page.getByRole('log', { name: 'Invocation logs' })).toContainText('index.ts:2:1');
  await page.getByRole('tab', { name: 'Invocations' }).click();
  await expect(page.getByText(/[01] cold starts? in the last 1 invocation/)).toBeVisible();
  await ask('DELETE', '/admin/functions/bundled');
});

test('a changed node setting is persisted', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/settings?node=3&text=query_ms_max`);
  await page.getByRole('button', { name: 'Change query_ms_max', exact: true }).click();
  const form = page.getByRole('dialog', { name: 'Change query_ms_max' });
  await form.getByRole('textbox', { name: 'Value' }).fill('45000');
  await form.getByLabel('Keep after restart').check();
  await form.getByRole('button', { name: 'Change' }).click();
  // Node 3 may apply the write after the first reload; the page polls every ten seconds.
  await expect(page.getByRole('row', { name: /45000 ms.*persisted/ })).toBeVisible({
    timeout: 20_000,
  });
  await ask('PATCH', '/admin/nodes/3/settings?persist=true', { query_ms_max: null });
});

test('an old backup is deleted, and protected ones say why not', async ({ signedIn: page }) => {
  // The responses are mocked: real backups take minutes, and the API tests cover the rules.
  const common = { state: 'done', node: 1, is_continuous: false, is_missing: false };
  const made = (id: number) => {
    const due_at = `2026-01-0${id}T03:00:00.000Z`;
    return { ...common, id, due_at, revision: id, time_ms: Date.parse(due_at) };
  };
  let backups = [{ ...made(2), protected_reason: 'it is the latest verified backup' }, made(1)];
  const schedule = {
    target: { type: 'folder', path: '/backups' },
    from: '/backups',
    schedule: '0 3 * * *',
    time_zone: 'UTC',
    keep: { last: 1, daily: 7, weekly: 4, monthly: 6 },
    recipients: [],
  };
  await page.route('**/admin/backups/schedule', (route) =>
    route.fulfill({ json: { schedule, backups, outside_effects_held: false, revision: 1 } }),
  );
  await page.route('**/admin/backups/scheduled/1', (route) => {
    if (route.request().method() === 'DELETE') backups = backups.slice(0, 1);
    return route.fulfill({ status: 204 });
  });
  await page.goto(`${pages()}/backups`);
  await page.getByRole('button', { name: 'Protected' }).hover();
  await expect(page.getByRole('tooltip')).toContainText('it is the latest verified backup');
  await page.getByRole('button', { name: 'Delete backup 1' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete', exact: true }).click();
  await expect(page.getByRole('button', { name: 'Delete backup 1' })).toHaveCount(0);
});
