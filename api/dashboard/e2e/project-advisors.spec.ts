/** The advisors and the query statistics of a SQL project. */
import { checkAppearance, findField, open, runSql, submit } from './sqlProject';
import { expect, test } from './user';

test.beforeEach(() =>
  runSql(`create table visits (id bigint primary key, path text, seconds int);
    insert into visits select n, '/page/' || n, n from generate_series(1, 1500) n`),
);
test.afterEach(() => runSql('drop table visits'));

test('a slow statement gets the suggested index and reads fewer rows', async ({
  signedIn: page,
}) => {
  const runQuery = () => runSql("select seconds from visits where path = '/page/77'");
  for (let call = 0; call < 5; call += 1) await runQuery();
  await open(page, '/slow-queries');
  const row = page.getByRole('row').filter({ hasText: /select seconds from visits/i });
  const rowsRead = row.getByRole('cell').nth(5);
  await expect(row).toContainText('full scan');
  await expect(row).not.toContainText('/page/77');
  await expect(rowsRead).toHaveText('1,500');
  await checkAppearance(page, 'query-performance');
  await row.getByRole('button', { name: 'Create index' }).click();
  await expect(findField(page, 'SQL to run')).toContainText('on public.visits (path)');
  await submit(page);
  await runQuery();
  await expect(row).toContainText(/index scan.*before/);
  await expect(rowsRead).toHaveText('1');
});

test('a finding disappears once its fix is applied', async ({ signedIn: page }) => {
  for (let call = 0; call < 5; call += 1) await runSql('select path from visits where seconds = 7');
  await open(page, '/advisors');
  const findings = page.getByRole('article').filter({ hasText: 'visits' });
  await expect(findings.first()).toBeVisible();
  await checkAppearance(page, 'advisors');
  for (const hasText of ['enable row level security', '(seconds)']) {
    const finding = findings.filter({ hasText });
    await finding.getByRole('button', { name: 'Review fix' }).click();
    await submit(page);
    await expect(finding).toHaveCount(0);
  }
});
