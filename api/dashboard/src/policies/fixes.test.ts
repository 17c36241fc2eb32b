import { expect, test } from 'vitest';
import { findFix } from './fixes';
import type { Policy } from './policies';

const base: Policy = {
  name: 'p',
  operation: 'all',
  roles: ['authenticated'],
  using: {},
  kind: 'permissive',
  enabled: true,
};
const NO_ARRAY = { $not: { $type: 'array' } };

test.each<[string, string, Partial<Policy>, Partial<Policy>]>([
  [
    'may_be_array',
    '"owner" can contain an array',
    { using: { $or: [{ owner: '$auth.uid' }, { open: true }] } },
    { check: { $or: [{ owner: { $eq: '$auth.uid', ...NO_ARRAY } }, { open: true }] } },
  ],
  [
    'may_be_array',
    '"team" can contain an array',
    { check: { team: { $in: '$auth.claims.teams' } } },
    { check: { team: { $in: '$auth.claims.teams', ...NO_ARRAY } } },
  ],
  [
    'own_metadata',
    '',
    { using: { team: '$auth.claims.user_metadata.team' } },
    { using: { team: '$auth.claims.app_metadata.team' } },
  ],
  [
    'no_variable',
    '"auth.uid()" is compared as a literal string',
    { using: { owner: 'auth.uid()', kind: 'note' } },
    { using: { owner: '$auth.uid', kind: 'note' } },
  ],
  ['everybody_writes', '', {}, { operation: 'select' }],
  ['everybody_writes', '', { operation: 'delete' }, { enabled: false }],
])('%s %s is fixed in %j', (code, message, given, change) => {
  const policy = { ...base, ...given };
  expect(findFix({ code, message }, policy)).toEqual({
    label: expect.any(String),
    policy: { ...policy, ...change },
  });
});

test('a missing index is created on the collection that the warning names', () => {
  const message = 'no index on "members" …; run `aerodb index create members --field user.id`';
  expect(findFix({ code: 'no_index', message }, base)).toMatchObject({
    index: { collection: 'members', field: 'user.id' },
  });
});

test.each([
  ['own_metadata', '', { $sql: "auth.jwt() -> 'user_metadata' is not null" }],
  ['no_variable', '"auth.jwt()" is compared as a literal string', { token: 'auth.jwt()' }],
  ['writable_field', '', {}],
])('%s %s has no automatic fix', (code, message, using) => {
  expect(findFix({ code, message }, { ...base, using })).toBeUndefined();
});
