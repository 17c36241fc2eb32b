import { expect, test } from 'vitest';
import { metadataChange, nameOf, roleChange, type User } from './users';

test('a change of metadata names what is new, other and gone', () => {
  const from = { name: 'Ada', plan: 'free', tags: ['a'] };
  expect(metadataChange(from, { name: 'Ada', plan: 'pro', city: 'London' })).toEqual({
    plan: 'pro',
    city: 'London',
    tags: null,
  });
  expect(metadataChange(from, { ...from })).toEqual({});
});

test('a role is sent when it changes, and that of an admin with what it covers', () => {
  expect(roleChange(undefined, 'editor', 'owner')).toEqual({ role: 'editor' });
  const owner = { role: 'admin', operator_role: 'owner' };
  expect(roleChange(undefined, 'admin', 'owner')).toEqual(owner);
  expect(roleChange({ role: 'editor' }, 'admin', 'owner')).toEqual(owner);
  expect(roleChange({ role: 'admin' }, 'admin', 'owner')).toEqual({});
  const support = { role: 'admin', operator_role: 'support' } as const;
  expect(roleChange(undefined, 'admin', 'support')).toEqual(support);
  expect(roleChange(support, 'admin', 'support')).toEqual({});
  expect(roleChange(support, 'admin', 'owner')).toEqual({ role: 'admin', operator_role: 'owner' });
  expect(roleChange(support, 'authenticated', 'support')).toEqual({ role: 'authenticated' });
  expect(roleChange({ role: 'editor' }, 'editor', 'owner')).toEqual({});
});

test('a user is called by address, then by name, and by id as a last resort', () => {
  const user = (change: object) =>
    nameOf({ id: 'u1', email: '', user_metadata: {}, is_anonymous: false, ...change } as User);
  expect(user({ email: 'ada@x.example', user_metadata: { name: 'Ada' } })).toBe('ada@x.example');
  expect(user({ user_metadata: { name: 'Ada' } })).toBe('Ada');
  expect(user({ is_anonymous: true })).toBe('Anonymous user');
  expect(user({})).toBe('u1');
});
