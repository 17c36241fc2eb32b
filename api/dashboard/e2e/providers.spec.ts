import { generateKeyPairSync } from 'node:crypto';
import { ask, expect, pages, test } from './user';

const SETTINGS = '/admin/settings/auth';

test('built-in providers are added without an issuer', async ({ signedIn: page }) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const providers = {
    discord: { 'Client ID': '1234', 'Client secret': 'secret' },
    apple: {
      'Client ID': 'com.example.web',
      'Team ID': 'TEAM123456',
      'Key ID': 'KEY1234567',
      'Private key': privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    },
  };
  await page.goto(`${pages()}/sign-in?tab=providers`);
  const form = page.getByRole('dialog');
  for (const [name, fields] of Object.entries(providers)) {
    await page.getByRole('button', { name: 'Add a provider' }).click();
    await form.getByLabel('Name').first().fill(name);
    for (const [label, value] of Object.entries(fields)) await form.getByLabel(label).fill(value);
    await form.getByRole('button', { name: 'Save' }).click();
    await expect(page.getByText(`Users can now sign in with ${name}`)).toBeVisible();
    await expect(form).toBeHidden();
  }
  expect((await (await ask('GET', SETTINGS)).json()).providers).toMatchObject({
    discord: { client_id: '1234', issuer: '' },
    apple: { team_id: 'TEAM123456', key_id: 'KEY1234567' },
  });
  await ask('PATCH', SETTINGS, { providers: { discord: null, apple: null } });
});
