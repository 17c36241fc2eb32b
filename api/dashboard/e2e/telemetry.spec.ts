import { api, ask, cluster, expect, pages, test } from './user';

test('a failed request of an app is found from the overview, with its reason', async ({
  signedIn: page,
}) => {
  await ask('POST', '/admin/collections', {
    name: 'orders',
    schema: { properties: { price: { type: 'number', minimum: 1 } } },
  });
  const refused = await fetch(`${api()}/api/orders`, {
    method: 'POST',
    headers: {
      Authorization: `Bearer ${process.env.AERODB_TOKEN}`,
      'Content-Type': 'application/json',
    },
    body: JSON.stringify({ price: 0 }),
  });
  expect(refused.status).toBe(422);
  const id = refused.headers.get('x-request-id') ?? '';

  await page.goto(pages());
  const errors = page.getByRole('region', { name: 'Recent errors' });
  await errors.getByRole('link', { name: 'Schema violation' }).first().click();
  const request = page.getByRole('dialog', { name: 'Request' });
  await expect(request.getByRole('heading', { name: 'Schema violation' })).toBeVisible();
  await expect(request.getByText('/price minimum')).toBeVisible();
  await expect(request.getByText(id)).toBeVisible();
  await ask('DELETE', '/admin/collections/orders');
});

test('the slowest query gets its index and is faster', async ({ signedIn: page }) => {
  const filter = encodeURIComponent('{"country":"NO","population":{"$gt":1000}}');
  const slow = () => ask('GET', `/api/cities?filter=${filter}&order=population.desc&limit=3`);
  for (let n = 0; n < 5; n += 1) await slow();
  await page.goto(`${pages()}/slow-queries`);
  const query = page
    .getByRole('row')
    .filter({ hasText: '{"country":{"$eq":"?"},"population":{"$gt":"?"}}' });
  await expect(query.getByText('full scan')).toBeVisible();
  await query.getByRole('button', { name: 'Create index' }).click();
  await expect(page.getByText('Missing index on country, population.desc')).toHaveCount(0);
  await expect
    .poll(async () => {
      await slow();
      return query.innerText();
    })
    .toContain('index by_country_population');
  await expect(query.getByText(/times faster/)).toBeVisible();
  await ask('DELETE', '/admin/collections/cities/indexes/by_country_population');
});

test('logs of all nodes are searched, and charts show any metric', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/logs?name=leader_elected`);
  await expect(
    page.getByRole('log').getByText('this node is now the leader').first(),
  ).toBeVisible();
  await page.getByRole('combobox', { name: 'Search' }).fill('nothing says this');
  await expect(page.getByText('No log entries found')).toBeVisible();

  await page.goto(`${pages()}/metrics?metric=aerodb_raft_term&by=node&period=15m`);
  // The first samples come after ten seconds.
  const chart = page.getByRole('img', { name: /term/i });
  await expect(chart.getByText('node 3')).toBeVisible({ timeout: 30_000 });
});

test('charts mark a leader change', async ({ signedIn: page }) => {
  const readTerm = async (): Promise<number> => (await (await ask('GET', '/cluster')).json()).term;
  // A change is visible only after a sample of the previous leader.
  await expect(async () => {
    const question = { metric: 'aerodb_raft_has_quorum', combine: 'max' };
    const { series } = await (await ask('POST', '/admin/metrics/query', question)).json();
    expect(series[0].values.slice(0, -1)).toContain(1);
  }).toPass({ timeout: 50_000 });
  const follower = ((await cluster()).leader % 3) + 1;
  await ask('POST', `/cluster/nodes/${follower}/promote`);
  await page.goto(`${pages()}/cluster?period=15m`);
  const chart = page.getByRole('region', { name: 'Memory', exact: true });
  await expect(chart).toContainText(`Leader change (term ${await readTerm()})`, {
    timeout: 30_000,
  });
});

test('a setting of one node is changed, and the difference is shown', async ({
  signedIn: page,
}) => {
  await page.goto(`${pages()}/settings?node=2&text=slow_request_ms`);
  await page.getByRole('button', { name: 'Change slow_request_ms' }).click();
  const form = page.getByRole('dialog', { name: 'Change slow_request_ms' });
  await form.getByRole('textbox', { name: 'Value' }).fill('2000');
  await form.getByRole('button', { name: 'Change' }).click();
  await expect(page.getByRole('row', { name: /slow_request_ms.*2000 ms/ })).toBeVisible();
  await page.goto(`${pages()}/settings?show=differences`);
  await expect(page.getByRole('row', { name: /slow_request_ms/ })).toBeVisible();
  await ask('PATCH', '/admin/nodes/2/settings', { slow_request_ms: null });
});

test('an alert is set, and its mail arrives', async ({ signedIn: page }) => {
  test.slow();
  const smtp = { smtp_url: 'keep:', mail_sender: 'AeroDB <alerts@example.com>' };
  await ask('PATCH', '/admin/settings/auth', smtp);
  await ask('POST', '/admin/metrics', { name: 'app_failed_orders', kind: 'gauge', value: 7 });
  const mails = async () => (await ask('GET', '/admin/mails')).text();

  await page.goto(`${pages()}/alerts`);
  await page.getByRole('button', { name: 'Add a receiver' }).click();
  const receiver = page.getByRole('dialog', { name: 'New receiver' });
  await receiver.getByLabel('Name').fill('ops');
  await receiver.getByLabel('Email address or webhook URL').fill('ops@example.com');
  await receiver.getByRole('button', { name: 'Add' }).click();
  await expect(page.getByRole('cell', { name: 'ops@example.com' })).toBeVisible();
  expect(await mails()).toContain('This is a test notification.');

  await page.getByRole('button', { name: 'New rule' }).click();
  const rule = page.getByRole('dialog', { name: 'New rule' });
  await rule.getByLabel('Name').fill('failed_orders');
  await rule.getByRole('combobox', { name: 'Metric' }).fill('app_failed');
  await page.getByRole('option', { name: 'app_failed_orders' }).click();
  await rule.getByLabel('Threshold').fill('5');
  await rule.getByLabel('for', { exact: true }).fill('0');
  await rule.getByLabel('Message').fill('{value} orders have failed.');
  await rule.getByRole('button', { name: 'Save' }).click();
  await expect(
    page.getByRole('region', { name: 'Rules' }).getByText('Failed orders'),
  ).toBeVisible();
  // A sample every ten seconds, and a look at the rules every fifteen.
  await expect.poll(mails, { timeout: 90_000 }).toContain('7 orders have failed.');
  await expect(page.getByRole('region', { name: 'Firing' })).toContainText('7 orders have failed.');
  await ask('DELETE', '/admin/alerts/rules/failed_orders');
  await ask('DELETE', '/admin/alerts/receivers/ops');
  await ask('PATCH', '/admin/settings/auth', { smtp_url: null });
});
