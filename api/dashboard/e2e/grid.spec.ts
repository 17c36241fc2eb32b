/** How the table shows types, and how it undoes edits. */
import { ask, expect, pages, test } from './user';

test('the table shows types and distinct IDs, and Ctrl+Z undoes edits in turn', async ({
  signedIn: page,
}) => {
  await ask('POST', '/admin/collections', { name: 'plants' });
  const fern = { name: 'Fern', height: 10, indoor: true, planted: '2026-03-01', note: null };
  const { id } = await (await ask('POST', '/api/plants', fern)).json();
  await page.goto(`${pages()}/collections/plants`);
  const grid = page.getByRole('grid');
  const cell = (name: string) => grid.getByRole('gridcell', { name, exact: true });
  for (const name of ['height number', 'indoor boolean', 'planted date'])
    await expect(grid.getByRole('columnheader', { name })).toBeVisible();
  await expect(cell(`…${id.slice(-12)}`)).toBeVisible();
  await expect(cell('NULL')).toBeVisible();

  for (const [from, to] of [
    ['10', '20'],
    ['20', '30'],
  ] as const) {
    await cell(from).dblclick();
    await page.getByLabel(`height of ${id}`).fill(to);
    await page.keyboard.press('Enter');
    await expect(cell(to)).toBeVisible();
  }
  await expect(page.getByText('Updated height of Fern')).toHaveCount(2);
  for (const height of ['20', '10']) {
    await page.keyboard.press('ControlOrMeta+z');
    await expect(cell(height)).toBeVisible();
  }
  expect(await (await ask('GET', `/api/plants/${id}`)).json()).toMatchObject(fern);

  await grid.getByRole('button', { name: 'Open document' }).click();
  await expect(page.getByRole('complementary', { name: 'Document Fern' })).toBeVisible();
  await ask('DELETE', '/admin/collections/plants');
});
