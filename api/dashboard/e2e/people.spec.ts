import { execFileSync } from 'node:child_process';
import { ask, expect, pages, signInAsAdmin, test, totp, watch } from './user';

test('a user is created, found, changed, banned and deleted', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/users`);
  await page.getByRole('button', { name: 'New user' }).click();
  const form = page.getByRole('dialog');
  await form.getByRole('textbox', { name: 'Email' }).fill('grace@example.com');
  await form.getByRole('textbox', { name: 'Password' }).fill('correct horse');
  await form.getByRole('button', { name: 'Create' }).click();
  await expect(page.getByText('Created grace@example.com')).toBeVisible();

  await page.getByRole('link', { name: 'grace@example.com' }).click();
  const panel = page.getByRole('dialog', { name: 'grace@example.com' });
  await panel.getByLabel('Role').fill('editor');
  await panel.getByRole('button', { name: 'Save' }).click();
  await expect(page.getByText('Saved grace@example.com')).toBeVisible();
  await panel.getByRole('tab', { name: 'Access' }).click();
  await panel.getByRole('button', { name: 'Ban for …' }).click();
  await page.getByRole('menuitem', { name: '1 day' }).click();
  await expect(panel.getByText(/Banned until/)).toBeVisible();
  await panel.getByRole('button', { name: 'Close' }).click();

  await page.getByLabel('Search users').fill('grace');
  await expect(page.getByText('1 user found')).toBeVisible();
  await expect(page.getByRole('row', { name: /grace@example.* editor/ })).toContainText('banned');
  await page.getByRole('link', { name: 'grace@example.com' }).click();
  await panel.getByRole('tab', { name: 'Access' }).click();
  await panel.getByRole('button', { name: 'Delete …' }).click();
  await page.getByRole('button', { name: 'Delete', exact: true }).click();
  await expect(page.getByText('No users found')).toBeVisible();
});

test('the audit log is searched by the address of a user', async ({ signedIn: page }) => {
  const user = { email: 'lin@example.com', password: 'correct horse', email_confirm: true };
  await ask('POST', '/auth/v1/admin/users', user);
  await page.goto(`${pages()}/audit?target=lin@example.com`);
  await expect(page.getByRole('row', { name: /user created.*lin@example\.com/ })).toBeVisible();
});

test('a scoped key reads what it names, until it is revoked', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/keys`);
  await page.getByRole('button', { name: 'New key' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Name').fill('report');
  await form.getByLabel('Scoped').check();
  await form.getByRole('button', { name: 'Create' }).click();
  const key = await page.getByRole('region', { name: 'Key', exact: true }).innerText();
  await page.getByRole('button', { name: 'Done' }).click();
  const status = async (method: string) => {
    const headers = { Authorization: `Bearer ${key}` };
    const path = '/api/cities/3161732';
    return (await fetch(process.env.AERODB_URL + path, { method, headers })).status;
  };
  expect([await status('GET'), await status('DELETE')]).toEqual([200, 403]);
  await page.getByRole('button', { name: 'Revoke report' }).click();
  await page.getByRole('button', { name: 'Revoke', exact: true }).click();
  await expect(page.getByText('Revoked report')).toBeVisible();
  expect(await status('GET')).toBe(401);

  await page.goto(`${pages()}/audit?action=api_key_created`);
  await expect(page.getByRole('row').nth(1)).toContainText('name: report');
});

test('a backup from the browser is whole, and damage is found', async ({ signedIn: page }) => {
  await page.goto(`${pages()}/backups`);
  const saved = page.waitForEvent('download');
  await page.getByRole('button', { name: 'Download a backup' }).click();
  const file = await (await saved).path();
  await expect(page.getByText('The backup is valid')).toBeVisible();
  execFileSync(process.env.AERODB_BIN ?? '', ['backup', 'verify', file, '--checksums']);
  const { last } = await (await ask('GET', '/admin/backups')).json();
  expect(last.revision).toBeGreaterThan(0);

  const damaged = {
    name: 'x.aero',
    mimeType: '',
    buffer: Buffer.from('AEROBAK\x01 and more bytes'),
  };
  await page.locator('input[type=file]').setInputFiles(damaged);
  await expect(page.getByText('This backup cannot be used')).toBeVisible();
});

test('an admin adds a second factor and signs in with it', async ({ page }) => {
  const errors = watch(page);
  const [email, password] = ['hedy@example.com', 'correct horse'];
  const admin = { email, password, role: 'admin', operator_role: 'owner', email_confirm: true };
  await ask('POST', '/auth/v1/admin/users', admin);
  await signInAsAdmin(page, email, password);
  await page.getByRole('button', { name: 'Your account' }).click();
  await page.getByRole('menuitem', { name: 'Multi-factor authentication' }).click();
  await page.getByRole('button', { name: 'Add a factor' }).click();
  const form = page.getByRole('dialog', { name: 'Add a factor' });
  await form.getByLabel('Name').fill('Phone');
  await form.getByRole('button', { name: 'Next' }).click();
  const secret = await form.getByRole('region', { name: 'Secret' }).innerText();
  await form.getByRole('textbox', { name: 'Code' }).fill('000');
  await form.getByRole('button', { name: 'Confirm' }).click();
  await expect(form.getByText('The code was not accepted')).toBeVisible();
  await expect(form.getByRole('textbox', { name: 'Code' })).toBeFocused();
  await form.getByRole('textbox', { name: 'Code' }).fill(totp(secret));
  await form.getByRole('button', { name: 'Confirm' }).click();
  await expect(page.getByText('Added Phone')).toBeVisible();
  await expect(page.getByRole('button', { name: 'Remove Phone' })).toBeVisible();

  await page.getByRole('button', { name: 'Your account' }).click();
  await page.getByRole('menuitem', { name: 'Sign out' }).click();
  await signInAsAdmin(page, email, password);
  // No code counts twice.
  await page.getByRole('textbox', { name: 'Code' }).fill(totp(secret, 1));
  await page.getByRole('button', { name: 'Sign in', exact: true }).click();
  await expect(page.getByRole('heading', { name: 'Overview' })).toBeVisible();
  expect(errors).toEqual([]);
});

test('an admin signs in with a passkey', async ({ page }) => {
  const browser = await page.context().newCDPSession(page);
  await browser.send('WebAuthn.enable');
  await browser.send('WebAuthn.addVirtualAuthenticator', {
    options: {
      protocol: 'ctap2',
      transport: 'internal',
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
      automaticPresenceSimulation: true,
    },
  });
  // An address in numbers has no passkeys.
  const home = pages().replace('127.0.0.1', 'localhost');
  const [email, password] = ['joan@example.com', 'correct horse'];
  const admin = { email, password, role: 'admin', operator_role: 'owner', email_confirm: true };
  await ask('POST', '/auth/v1/admin/users', admin);
  await signInAsAdmin(page, email, password, home);
  await page.getByRole('button', { name: 'Your account' }).click();
  await page.getByRole('menuitem', { name: 'Multi-factor authentication' }).click();
  await page.getByRole('button', { name: 'Add a passkey' }).click();
  await expect(page.getByText('Added a passkey')).toBeVisible();

  await page.getByRole('button', { name: 'Your account' }).click();
  await page.getByRole('menuitem', { name: 'Sign out' }).click();
  await page.getByText('Admin account').click();
  await page.getByRole('button', { name: 'Use a passkey' }).click();
  await expect(page.getByRole('button', { name: 'Your account' })).toBeVisible();
});
