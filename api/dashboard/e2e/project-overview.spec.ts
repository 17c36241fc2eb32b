/** The first impression of a cluster: its badge, its Overview and its schema diagram. */
import { SCREENSHOTS } from './appearance';
import { checkAppearance, open, runSql } from './sqlProject';
import { ask, cluster, expect, test } from './user';

const TLS_WARNING = 'No HTTPS certificate';

test('a local cluster shows its health and next step, and readiness on request', async ({
  signedIn: page,
}) => {
  // Earlier journeys create users, which would complete the step.
  await page.route(/\/auth\/v1\/admin\/users\?/, (route) => route.fulfill({ json: { users: [] } }));
  await open(page, '/');
  await expect(page.getByRole('banner')).toContainText('Local');
  await expect(page.getByRole('banner')).not.toContainText('Production');
  const status = page.getByRole('region', { name: 'Local cluster' });
  await expect(status).toContainText('Your local cluster is healthy', { timeout: 30_000 });
  await expect(status).toContainText('3 of 3 nodes running on this machine.');
  await expect(status).toContainText(`Node ${(await cluster()).leader} is the leader.`);
  const toggle = status.getByRole('button', { name: /^Production readiness \(\d+\)$/ });
  const readiness = page.getByRole('region', { name: 'Production readiness' });
  await expect(toggle).toBeVisible();
  await checkAppearance(page, 'overview-local');
  await expect(readiness).toBeHidden();
  await expect(page.getByText('admin@localhost became owner')).toBeHidden();

  await toggle.click();
  await expect(readiness).toContainText(TLS_WARNING);
  await checkAppearance(page, 'overview-readiness');
  await toggle.click();
  await expect(readiness).toBeHidden();

  await status.getByRole('button', { name: 'Set up authentication' }).click();
  const tour = page.getByRole('region', { name: 'Getting started' });
  await expect(tour.getByRole('button', { expanded: true })).toContainText('Set up authentication');
});

test('a cluster on several machines keeps its badge and warnings', async ({ signedIn: page }) => {
  const topology = await cluster();
  // The browser never connects to a peer address.
  const nodes = topology.nodes.map((node) => ({ ...node, peer_addr: `db${node.id}.example:7500` }));
  await page.route('**/cluster', (route) => route.fulfill({ json: { ...topology, nodes } }));
  await open(page, '/');
  await expect(page.getByRole('banner')).toContainText('Production');
  const readiness = page.getByRole('region', { name: 'Production readiness' });
  await expect(readiness).toContainText(TLS_WARNING);
  await expect(page.getByRole('region', { name: 'Local cluster' })).toBeHidden();
  await checkAppearance(page, 'overview-production');
});

test('the diagram marks primary and foreign keys', async ({ signedIn: page }) => {
  await runSql(`create table authors (code text primary key, name text);
    create table books (title text, isbn text primary key, author text references authors);
    create table chapters (
      isbn text references books, number int, heading text, primary key (isbn, number))`);
  const references = [{ field: 'city', collection: 'cities' }];
  await ask('POST', '/admin/collections', { name: 'sights', references });
  const checkKeys = async (table: string, kind: string, columns: string[]) => {
    const marks = page.getByRole('group', { name: table, exact: true }).getByTitle(kind);
    await expect(marks.locator('xpath=../span[1]'), `${kind} of ${table}`).toHaveText(columns);
  };
  try {
    await open(page, '/collections');
    for (const showsFields of [false, true]) {
      await page.getByLabel('Show fields').setChecked(showsFields);
      await checkKeys('books', 'Primary key', ['isbn']);
      await checkKeys('books', 'Foreign key', ['author']);
      await checkKeys('chapters', 'Primary key', ['isbn', 'number']);
      await checkKeys('chapters', 'Foreign key', ['isbn']);
      await checkKeys('sights', 'Primary key', ['id']);
      await checkKeys('sights', 'Foreign key', ['city']);
    }
    if (SCREENSHOTS) await page.getByRole('group', { name: 'cities' }).scrollIntoViewIfNeeded();
    await checkAppearance(page, 'diagram');
  } finally {
    await runSql('drop table chapters, books, authors');
    await ask('DELETE', '/admin/collections/sights');
  }
});
