import { ask, expect, pages, test } from './user';

test('a dropped collection is back after three clicks', async ({ signedIn: page }) => {
  await ask('POST', '/admin/collections', { name: 'letters' });
  await ask('PUT', '/api/letters/a', { to: 'Ada' });
  await ask('DELETE', '/admin/collections/letters');

  await page.goto(pages());
  await page.getByRole('link', { name: 'Snapshots', exact: true }).click();
  await page.getByRole('button', { name: 'Recover letters' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Recover' }).click();

  await expect(page.getByText('Recovered letters')).toBeVisible();
  expect(await (await ask('GET', '/api/letters/a')).json()).toMatchObject({ to: 'Ada' });
  await ask('DELETE', '/admin/collections/letters');
});
