/** What users of an app type stays text: no page takes it for markup of its own. */
import { PAGES } from './pages';
import { ask, expect, pages, test } from './user';

/** For a busy machine: a page that is loaded is measured at once. */
const eventually = expect.configure({ timeout: 60_000 });
const TYPED = '<i class="typed">Sale';

test('documents, names and file names with markup stay text on every page', async ({
  signedIn: page,
}) => {
  test.setTimeout(300_000);
  const user = {
    email: 'markup@example.com',
    password: 'correct horse',
    email_confirm: true,
    user_metadata: { name: TYPED },
  };
  const { id } = await (await ask('POST', '/auth/v1/admin/users', user)).json();
  await ask('POST', '/admin/collections', { name: 'offers' });
  await ask('PUT', '/api/offers/a', { title: TYPED });
  await ask('PATCH', '/api/offers/a', { note: TYPED });
  await ask('POST', '/storage/v1/bucket', { name: 'offers' });
  const file = encodeURIComponent(`${TYPED}.json`);
  await ask('POST', `/storage/v1/object/offers/${file}`, { note: TYPED });

  const shown = [
    '/collections/offers',
    '/collections/offers?doc=a&panel=history',
    '/queries?collection=offers&group=title',
    '/realtime?tab=past&collection=offers',
    '/files?bucket=offers',
    `/files?bucket=offers&file=${file}`,
  ];
  for (const path of [...shown, `/users?user=${id}`, ...PAGES]) {
    await page.goto(pages() + path);
    await eventually(page.getByRole('heading', { level: 1 }), path).toBeVisible();
    await eventually(page.getByRole('main'), path).toHaveAttribute('aria-busy', 'false');
    if (shown.includes(path)) await expect(page.getByText(TYPED).first(), path).toBeVisible();
    await expect(page.locator('.typed'), path).toHaveCount(0);
  }
});
