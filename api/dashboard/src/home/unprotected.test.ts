import { expect, test } from 'vitest';
import type { User } from '../users/users';
import { type Facts, unprotected } from './unprotected';

const DAY_MS = 86_400_000;
const now = 100 * DAY_MS;
const page = { protocol: 'https:', hostname: 'db.example' };

const admin = (id: string, status?: 'verified' | 'unverified') =>
  ({ id, email: `${id}@x.example`, factors: status ? [{ id, status }] : [] }) as unknown as User;

const backup = (days: number) =>
  ({ last: { time_ms: now - days * DAY_MS } }) as NonNullable<Facts['backups']>;

const settings = {
  signup: true,
  autoconfirm: false,
  sends_mail: true,
  site_url: 'https://app.example',
  operators_need_factor: false,
};

const found = (facts: Partial<Facts>) =>
  unprotected({ page, now, ...facts }).map(({ title, link }) => `${title} -> ${link.to}`);

test('nothing is said while all is well, or nothing is known', () => {
  expect(found({})).toEqual([]);
  expect(found({ admins: [admin('a', 'verified')], backups: backup(6), settings })).toEqual([]);
});

test('plain HTTP counts only from another machine', () => {
  const at = (protocol: string, hostname: string) => found({ page: { protocol, hostname } }).length;
  expect(at('http:', 'db.example')).toBe(1);
  expect(at('http:', '10.0.0.4')).toBe(1);
  for (const local of ['localhost', '127.0.0.1', '[::1]']) expect(at('http:', local)).toBe(0);
});

test('admins without a second factor are named, with the page that helps', () => {
  const admins = [admin('ada', 'unverified'), admin('bob', 'verified'), admin('eve')];
  const [entry] = unprotected({ page, now, admins });
  expect(entry?.text).toContain('ada@x.example, eve@x.example.');
  const title = 'Admins without multi-factor authentication';
  expect(found({ admins, self: 'eve', settings })).toEqual([`${title} -> /second-factor`]);
  expect(found({ admins, self: 'bob', settings })).toEqual([`${title} -> /sign-in`]);
  const strict = { ...settings, operators_need_factor: true };
  expect(found({ admins, self: 'bob', settings: strict })).toEqual([`${title} -> /users`]);
});

test('a backup is due after a week', () => {
  expect(found({ backups: backup(8) })).toEqual(['The last backup is 8 days old -> /backups']);
  expect(found({ backups: { outside_effects_held: false } })).toEqual([
    'No backups yet -> /backups',
  ]);
});

test('sign-ups without a proof count once the app is public', () => {
  const count = (change: Partial<typeof settings>) =>
    found({ settings: { ...settings, ...change } }).length;
  expect(count({ autoconfirm: true })).toBe(1);
  expect(count({ sends_mail: false })).toBe(1);
  expect(count({ sends_mail: false, signup: false })).toBe(0);
  expect(count({ sends_mail: false, site_url: 'http://localhost:3000' })).toBe(0);
});
