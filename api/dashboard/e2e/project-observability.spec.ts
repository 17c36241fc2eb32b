/** What the Metrics, Logs and Alerts pages show without any setup. */
import { checkAppearance, open } from './sqlProject';
import { api, ask, expect, test } from './user';

/** Nodes sample their metrics every ten seconds, and the page polls as often. */
const SAMPLED = { timeout: 60_000 };

async function requestMissingDocument() {
  const headers = { Authorization: `Bearer ${process.env.AERODB_TOKEN}` };
  expect((await fetch(`${api()}/api/cities/nowhere`, { headers })).status).toBe(404);
}

test('metrics show requests, latency, errors, SQL, locks and replication', async ({
  signedIn: page,
}) => {
  // A chart of a misspelled metric would look like one without data.
  const unknownMetrics = new Set<string>();
  page.on('response', (response) => {
    if (response.url().endsWith('/admin/metrics/query') && response.status() === 400)
      unknownMetrics.add(response.request().postDataJSON().metric);
  });
  await open(page, '/metrics?period=15m');
  const findChart = (section: string, name: RegExp) =>
    page.getByRole('region', { name: section, exact: true }).getByRole('img', { name });
  await expect(async () => {
    await requestMissingDocument();
    await expect(findChart('HTTP API', /^Errors: .*4xx rejected \d/)).toBeVisible({
      timeout: 2_000,
    });
  }).toPass(SAMPLED);
  for (const [section, name] of [
    ['HTTP API', /^Requests: node 1 \d/],
    ['HTTP API', /^Latency: p50 \d.*p99 \d/],
    ['SQL', /^Statements: node 1 \d/],
    ['Locks', /^Open transactions: open \d/],
    ['Locks', /^Waiting for a lock: statements and writes \d/],
    ['Replication', /^Replication lag: .*node 3 \d/],
    ['Resources', /^Memory: node 1 \d/],
  ] as const)
    await expect(findChart(section, name)).toBeVisible(SAMPLED);
  expect([...unknownMetrics]).toEqual([]);
  await checkAppearance(page, 'metrics');
});

test('logs have a histogram and whole lines without module names', async ({ signedIn: page }) => {
  const longLine = `<b>not bold</b> ${'a long line of output, '.repeat(20)}and its end`;
  const deployed = await fetch(`${api()}/admin/functions/chatty`, {
    method: 'PUT',
    headers: {
      Authorization: `Bearer ${process.env.AERODB_TOKEN}`,
      'Content-Type': 'text/javascript',
    },
    body: `Deno.serve(() => { console.error('${longLine}'); return new Response('ok'); });`,
  });
  expect(deployed.ok).toBe(true);
  await ask('POST', '/functions/v1/chatty');
  await ask('DELETE', '/admin/functions/chatty');
  await requestMissingDocument();

  await open(page, '/logs');
  const log = page.getByRole('log');
  await expect(log).toContainText(longLine);
  await expect(log).toContainText(/GET \/api\/cities\/\{id\} returned 404 in \d/);
  expect(await log.evaluate((list) => list.scrollWidth - list.clientWidth)).toBe(0);
  const histogram = page.getByRole('img', { name: /^Entries by level/ });
  await expect(histogram).toHaveAccessibleName(/Info \d+, Warning \d+/);
  await checkAppearance(page, 'logs');

  // The nodes logged these entries when they started, which can be over an hour ago.
  await open(page, '/logs?period=24h');
  await page.getByRole('combobox', { name: 'Source' }).click();
  await page.getByRole('option', { name: 'Replication' }).click();
  await expect(log).not.toContainText('returned 404');
  await expect(log).toContainText(/Replication\s*this node has caught up/);
  await expect(log).not.toContainText('aerodb_raft');

  await page.getByRole('combobox', { name: 'Search' }).fill('has caught up');
  await expect(async () => {
    const lines = await log.locator('time').count();
    expect(await histogram.getAttribute('aria-label')).toBe(`Entries by level: Info ${lines}`);
  }).toPass({ timeout: 10_000 });
});

test('alerts are listed by state, with readable names', async ({ signedIn: page }) => {
  await ask('PUT', '/admin/alerts/rules/cluster_is_running', {
    summary: 'The cluster has elected a leader.',
    severity: 'critical',
    conditions: [{ metric: 'aerodb_raft_term', above: 0 }],
  });
  await ask('PUT', '/admin/alerts/silences/node_gone', { minutes: 5 });
  try {
    await open(page, '/alerts');
    const firing = page.getByRole('region', { name: 'Firing' });
    await expect(firing.getByRole('heading', { name: 'Cluster is running' })).toBeVisible(SAMPLED);
    const rules = page.getByRole('region', { name: 'Rules' });
    const rows = rules.locator('tbody').getByRole('row');
    await rules.getByRole('switch', { name: 'Enable Clock ahead' }).click({ force: true });
    await expect(rows.last()).toContainText(/^Disabled\s*Clock ahead/);
    await expect(rows.filter({ hasText: 'Cluster is running' })).toContainText(/^Firing/);
    await expect(rows.filter({ hasText: 'Node unreachable' })).toContainText(/^Silenced/);
    const states = await rows.locator('td:first-child').allInnerTexts();
    const groups = states.filter((state, index) => state !== states[index - 1]);
    expect(groups).toEqual(['Firing', 'Silenced', 'OK', 'Disabled']);
    await expect(rules).not.toContainText('_');
    await page.getByRole('heading', { level: 1 }).scrollIntoViewIfNeeded();
    await checkAppearance(page, 'alerts');
    await ask('DELETE', '/admin/alerts/rules/clock_ahead');
  } finally {
    await ask('DELETE', '/admin/alerts/rules/cluster_is_running');
    await ask('DELETE', '/admin/alerts/silences/node_gone');
  }
  const resolved = page.getByRole('region', { name: 'Resolved' });
  await expect(resolved).toContainText('Cluster is running', SAMPLED);
  await checkAppearance(page, 'alerts-resolved');
});
