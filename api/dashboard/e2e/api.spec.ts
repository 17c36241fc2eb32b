import { execFileSync } from 'node:child_process';
import { ask, expect, pages, test } from './user';

test('the calls of a collection run as they are copied', async ({ signedIn: page }) => {
  const { key } = await (
    await ask('POST', '/admin/api-keys', { name: 'copied code', kind: 'scoped' })
  ).json();
  await page.goto(`${pages()}/collections/cities?tab=api`);
  await page.getByText('curl', { exact: true }).click();
  const code = (name: string) => page.getByRole('region', { name, exact: true }).innerText();
  const begin = (await code('Setup')).replace(/export AERODB_KEY.*/, '');
  const run = async (name: string) => {
    const program = `${begin}\n${await code(name)}`;
    const env = { ...process.env, AERODB_KEY: key };
    return JSON.parse(execFileSync('bash', ['-c', program], { env, encoding: 'utf8' }));
  };
  expect(await run('Read')).toHaveLength(10);
  const [made] = await run('Insert');
  expect(made.id).toBeTruthy();
  expect(await run('Filter and sort')).toContainEqual(made);
});
