import { expect, test } from 'vitest';
import { type GeneralSettings, generalChange } from './settings';

const base: GeneralSettings = {
  site_url: 'https://app.example',
  redirect_urls: ['https://app.example/**'],
  public_url: '',
  signup: true,
  anonymous_users: false,
  autoconfirm: false,
  password: { min_length: 8, required_characters: [], refused: null },
  access_token_seconds: 3_600,
  session_idle_days: 60,
  secure_email_change: true,
  operators_need_factor: false,
  require_email_confirmation: false,
  disable_email_sign_in: false,
  disable_manual_linking: false,
  disable_mfa_enrollment: false,
  session_idle_seconds: null,
  session_max_seconds: null,
};

test('only settings that were changed are sent', () => {
  const check = (typed: Partial<GeneralSettings>, change: object) =>
    expect(generalChange(base, { ...base, ...typed })).toEqual(change);
  check({}, {});
  check({ redirect_urls: ['https://app.example/**'] }, {});
  check({ signup: false, redirect_urls: [] }, { signup: false, redirect_urls: [] });
  const password = { min_length: 10, required_characters: [] };
  check({ password: { ...password, refused: null } }, { password });
});
