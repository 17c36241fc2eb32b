import { expect, test } from 'vitest';
import type { User } from '../users/users';
import { type Facts, unprotected } from './unprotected';

const admin = (id: string, status?: 'verified' | 'unverified') =>
  ({ id, email: `${id}@x.example`, factors: status ? [{ id, status }] : [] }) as unknown as User;

const settings = { operators_need_factor: false };

const found = (facts: Facts) =>
  unprotected(facts).map(({ title, link }) => `${title} -> ${link.to}`);

test('nothing is said while all is well, or nothing is known', () => {
  expect(found({})).toEqual([]);
  expect(found({ admins: [admin('a', 'verified')], report: {}, settings })).toEqual([]);
});

test('admins without a second factor are named, with the page that helps', () => {
  const admins = [admin('ada', 'unverified'), admin('bob', 'verified'), admin('eve')];
  const [entry] = unprotected({ admins });
  expect(entry?.text).toContain('ada@x.example, eve@x.example.');
  const title = 'Admins without multi-factor authentication';
  expect(found({ admins, self: 'eve', settings })).toEqual([`${title} -> /second-factor`]);
  expect(found({ admins, self: 'bob', settings })).toEqual([`${title} -> /sign-in`]);
  const strict = { ...settings, operators_need_factor: true };
  expect(found({ admins, self: 'bob', settings: strict })).toEqual([`${title} -> /users`]);
});

test('each readiness issue links to its page', () => {
  const issue = (kind: string) => ({ kind: kind as 'tls', title: kind, detail: '' });
  expect(found({ report: { readiness: [issue('backups'), issue('newer')] } })).toEqual([
    'backups -> /backups',
    'newer -> /advisors',
  ]);
});
