/** The sidebar, a collection's tabs, and former URLs. */
import { ask, expect, pages, test } from './user';

const COLLECTIONS = 30;
const VISIBLE_MIN = 15;
/** One page of each section. */
const STARTS = [
  '/',
  '/sql',
  '/users',
  '/files',
  '/functions',
  '/realtime',
  '/logs',
  '/cluster',
  '/keys',
];

test('with 30 collections, 15 are visible and each is two clicks from anywhere', async ({
  signedIn: page,
}) => {
  test.slow();
  const { items } = await (await ask('GET', '/admin/collections')).json();
  const names = Array.from(
    { length: Math.max(2, COLLECTIONS - items.length) },
    (_, n) => `shelf_${String(n).padStart(2, '0')}`,
  );
  const [first, last] = [names[0] ?? '', names.at(-1) ?? ''];
  for (const name of names) await ask('POST', '/admin/collections', { name });
  try {
    await ask('PUT', `/api/${last}/a`, { title: 'On the last shelf' });
    await page.setViewportSize({ width: 1440, height: 900 });
    const sections = page.getByRole('navigation', { name: 'Sections' });
    const column = page.getByRole('navigation', { name: 'Data pages' });
    for (const start of STARTS) {
      await page.goto(pages() + start);
      await sections.getByRole('link', { name: 'Data' }).click();
      await column.getByRole('link', { name: last, exact: true }).click();
      await expect(page.getByRole('gridcell', { name: 'On the last shelf' }), start).toBeVisible();
    }

    await page.goto(`${pages()}/collections`);
    const links = column.locator('a[href*="/collections/"]');
    await expect.poll(() => links.count()).toBeGreaterThanOrEqual(COLLECTIONS);
    for (let index = 0; index < VISIBLE_MIN; index += 1)
      await expect(links.nth(index)).toBeInViewport({ ratio: 1 });

    await column.getByLabel('Search collections').fill(first.toUpperCase());
    await expect(links).toHaveText([first]);
    await page.keyboard.press('Enter');
    await expect(page.getByRole('heading', { level: 1 })).toHaveText(first);
  } finally {
    for (const name of names) await ask('DELETE', `/admin/collections/${name}`);
  }
});

test('a former URL of documents redirects with its filter and open panel', async ({
  signedIn: page,
}) => {
  await page.goto(`${pages()}/documents/cities?filter={"id":"3161732"}&doc=3161732&tab=history`);
  await expect(page).toHaveURL(/\/collections\/cities\?/);
  await expect(page.getByRole('tab', { name: 'History' })).toHaveAttribute('aria-selected', 'true');
  await page.getByRole('tab', { name: 'Indexes' }).click();
  await page.getByRole('tab', { name: 'Documents' }).click();
  await expect(page.getByText('1 document', { exact: true })).toBeVisible();
});

test('on a phone, the menu stays open until a page is chosen', async ({ signedIn: page }) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await page.goto(`${pages()}/`);
  await page.getByRole('button', { name: 'Menu' }).click();
  const sections = page.getByRole('navigation', { name: 'Sections' });
  await sections.getByRole('link', { name: 'Data' }).click();
  await page
    .getByRole('navigation', { name: 'Data pages' })
    .getByRole('link', { name: 'cities' })
    .click();
  await expect(sections).not.toBeInViewport();
  await expect(page.getByRole('grid')).toBeInViewport();
});
