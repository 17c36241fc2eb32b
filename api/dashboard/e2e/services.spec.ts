import { ask, expect, pages, test } from './user';

test('a rule opens a collection, and a refusal is explained', async ({ signedIn: page }) => {
  await ask('POST', '/admin/collections', { name: 'notes' });
  await ask('POST', '/api/notes', { text: 'hello', owner: 'somebody' });
  await page.goto(`${pages()}/collections/notes?tab=policies`);
  await page.getByRole('button', { name: 'New policy' }).click();
  const rule = page.getByRole('dialog', { name: 'New policy' });
  await rule.getByLabel('Owner only').check();
  await rule.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByRole('heading', { name: 'own documents' })).toBeVisible();
  await page.getByLabel('Denied request').fill('POST /api/notes {"text":"hello"}');
  await expect(page.getByText('Document: denied with status 401')).toBeVisible();
  const greeting = { title: 'Greeting', owner: 'somebody' };
  const { id } = await (await ask('POST', '/api/notes', greeting)).json();
  await page.getByLabel('Denied request').fill(`DELETE /api/notes/${id}`);
  await expect(page.getByText(/^Greeting: denied with/)).toBeVisible();
  await page.getByRole('button', { name: 'Run', exact: true }).click();
  await expect(page.getByText('No access')).toBeVisible();
});

test('a file is uploaded, looked at, linked and deleted', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/files`);
  await page.getByRole('button', { name: 'New bucket' }).click();
  const form = page.getByRole('dialog', { name: 'New bucket' });
  await form.getByLabel('Name').fill('letters');
  await form.getByRole('button', { name: 'Create' }).click();
  await page.getByRole('main').getByRole('link', { name: 'letters' }).click();
  const files = ['1', '2'].map((number) => ({
    name: `${number}.txt`,
    mimeType: 'text/plain',
    buffer: Buffer.from(`letter ${number}`),
  }));
  await page.locator('input[type=file]').setInputFiles(files);
  await expect(page.getByText('2 of 2 files uploaded')).toBeVisible();
  await page.getByRole('link', { name: '2.txt' }).click();
  const panel = page.getByRole('dialog', { name: '2.txt' });
  await expect(panel.getByText('letter 2')).toBeVisible();
  await panel.getByRole('button', { name: 'Create URL' }).click();
  const link = await panel.getByRole('region', { name: 'Signed URL' }).innerText();
  expect(await (await fetch(link)).text()).toBe('letter 2');
  await panel.getByRole('button', { name: 'Close' }).click();
  await page.getByLabel('Select 1.txt').check();
  await page.getByRole('button', { name: 'Delete …' }).click();
  await page.getByRole('button', { name: 'Delete', exact: true }).click();
  await expect(page.getByRole('link', { name: '1.txt' })).toBeHidden();
  await expect(page.getByRole('link', { name: '2.txt' })).toBeVisible();
});

test('Ctrl+K finds files of any folder by a part of their names', async ({ signedIn: page }) => {
  await ask('POST', '/storage/v1/bucket', { name: 'albums' });
  await ask('POST', '/storage/v1/object/albums/2026/summer/lighthouse.json', {});
  await page.goto(`${pages()}/files`);
  await expect(page.getByRole('main').getByRole('link', { name: 'albums' })).toBeVisible();
  await page.keyboard.press('Control+k');
  await page.getByPlaceholder('Search pages, documents, users, files and actions').fill('house');
  await page.getByText('2026/summer/lighthouse.json').click();
  await expect(page.getByRole('dialog', { name: '2026/summer/lighthouse.json' })).toBeVisible();
});

test('a file of the same name is replaced only if that is chosen', async ({ signedIn: page }) => {
  await ask('POST', '/storage/v1/bucket', { name: 'plans' });
  await page.goto(`${pages()}/files?bucket=plans`);
  const question = page.getByRole('dialog', { name: '2 files already exist' });
  const send = (text: string) => {
    const buffer = Buffer.from(text);
    const files = ['a.txt', 'b.txt'].map((name) => ({ name, mimeType: 'text/plain', buffer }));
    return page.locator('input[type=file]').setInputFiles(files);
  };
  const stored = async () => (await ask('GET', '/storage/v1/object/plans/a.txt')).text();
  await send('first');
  await expect(page.getByText('2 of 2 files uploaded')).toBeVisible();
  await send('second');
  await question.getByRole('button', { name: 'Keep both' }).click();
  await expect(page.getByRole('link', { name: 'a (2).txt' })).toBeVisible();
  expect(await stored()).toBe('first');
  await send('third');
  await question.getByRole('button', { name: 'Replace' }).click();
  await expect.poll(stored).toBe('third');
  await send('fourth');
  await question.getByRole('button', { name: 'Skip' }).click();
  await expect(question).toBeHidden();
  expect(await stored()).toBe('third');
});

test('a channel shows changes of documents and messages', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/realtime?topic=room&collection=cities`);
  await page.getByRole('button', { name: 'Join' }).click();
  await expect(page.getByRole('status').getByText('live')).toBeVisible();
  await expect(page.getByRole('row', { name: /system/ })).toBeVisible();
  await ask('PATCH', '/api/cities/3161732', { note: 'seen live' });
  await expect(page.getByRole('row', { name: /change update/ })).toBeVisible();
  await page.getByRole('button', { name: 'Send' }).click();
  await expect(page.getByRole('row', { name: /broadcast hello/ })).toBeVisible();

  const other = await page.context().newPage();
  await other.goto(`${pages()}/realtime?tab=statistics`);
  await expect(other.getByRole('row', { name: /^Node \d+ 1 1 1 / })).toBeVisible();
});

test('a function is deployed from a file and called', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/functions`);
  await page.getByRole('button', { name: 'New function' }).click();
  const form = page.getByRole('dialog', { name: 'New function' });
  await form.getByLabel('Name').fill('echo');
  await form.locator('input[type=file]').setInputFiles('../support/wasm/tests/guest.wasm');
  await form.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByRole('heading', { name: 'echo' })).toBeVisible({ timeout: 30_000 });
  await page.getByLabel('Path').fill('echo/echo');
  await page.getByRole('textbox', { name: 'Body' }).fill('{"name":"Ada"}');
  await page.getByRole('button', { name: 'Invoke', exact: true }).click();
  await expect(page.getByRole('region', { name: 'Response' })).toContainText('Ada');
  await page.getByRole('tab', { name: 'Invocations' }).click();
  await expect(page.getByRole('row', { name: /http/ })).toBeVisible();
});

test('the warnings of a custom policy are fixed with their buttons', async ({ signedIn: page }) => {
  const path = '/admin/collections/memos';
  await ask('POST', '/admin/collections', { name: 'memos' });
  await page.goto(`${pages()}/collections/memos?tab=policies`);
  await page.getByRole('button', { name: 'New policy' }).click();
  const form = page.getByRole('dialog', { name: 'New policy' });
  await form.getByLabel('Custom').check();
  await form.getByRole('textbox', { name: 'Name' }).fill('authors');
  await page.reload();
  await page.getByRole('button', { name: 'New policy' }).click();
  await expect(form.getByRole('textbox', { name: 'Name' })).toHaveValue('authors');
  await form.getByRole('combobox', { name: 'Documents' }).click();
  await page.getByRole('option', { name: 'documents that match a filter' }).click();
  await form
    .getByRole('textbox', { name: 'Documents', exact: true })
    .fill('{"author":"auth.uid()"}');
  await form.getByRole('textbox', { name: 'Written documents' }).fill('');
  await form.getByRole('button', { name: 'Save' }).click();

  for (const name of ['Use $auth.uid', 'Create index'])
    await page.getByRole('button', { name }).click();
  await expect(page.getByText('Review “authors”')).toBeHidden();
  const { items } = await (await ask('GET', `${path}/policies`)).json();
  expect(items).toMatchObject([{ using: { author: '$auth.uid' } }]);
  expect((await (await ask('GET', `${path}/stats`)).json()).indexes).toMatchObject([
    { name: 'by_author' },
  ]);
  await ask('DELETE', path);
});
