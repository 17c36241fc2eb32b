import { expect, test } from 'vitest';
import type { Factor } from '../api/account';
import { ApiError } from '../api/request';
import { codeError, freeName } from './messages';

test('a refused code is explained, and other errors stay', () => {
  const refused = (status: number, code: string) =>
    String(codeError(new ApiError(status, code, 'Refused', 'as the API says it')));
  expect(refused(422, 'mfa_verification_failed')).toContain('Enter the current code from your app');
  expect(refused(429, 'over_request_rate_limit')).toContain('Wait a few minutes');
  expect(refused(503, 'no_leader')).toContain('as the API says it');
});

test('a new factor has a name of its own', () => {
  const named = (...names: string[]) =>
    freeName(names.map((friendly_name) => ({ friendly_name }) as Factor));
  expect(named()).toBe('Authenticator app');
  expect(named('Phone')).toBe('Authenticator app');
  expect(named('', 'Authenticator app 2')).toBe('Authenticator app 3');
});
