import { expect, test } from 'vitest';
import { type Rule, ruleOf, rulePolicy, scopeOf, sentence } from './rules';

const team = {
  kind: 'team',
  field: 'team',
  members: 'members',
  team: 'team',
  user: 'user',
} as const;

test('a rule is found again in its policy', () => {
  const rules: [Rule, string][] = [
    [{ kind: 'public' }, 'Anyone can read all documents.'],
    [{ kind: 'users' }, 'Signed-in users can read all documents.'],
    [
      { kind: 'own', field: 'author' },
      'Signed-in users can read, insert, update and delete documents whose author is their user ID.',
    ],
    [
      team,
      'Signed-in users can read, insert, update and delete documents whose team matches their team in members.',
    ],
  ];
  for (const [rule, text] of rules) {
    const policy = rulePolicy(rule);
    expect(ruleOf(policy)).toEqual(rule);
    expect(ruleOf({ ...policy, name: 'another name' })).toEqual(rule);
    expect(ruleOf({ ...policy, kind: 'restrictive' })).toBeUndefined();
    expect(ruleOf({ ...policy, operation: 'update' })).toBeUndefined();
    expect(sentence(policy)).toBe(text);
  }
});

test('other policies are no rules, and are told with their filters', () => {
  const policy = { ...rulePolicy({ kind: 'users' }), using: { state: 'open' } };
  expect(ruleOf(policy)).toBeUndefined();
  expect(sentence(policy)).toBe('Signed-in users can read documents that match {"state":"open"}.');
  expect(sentence({ ...policy, kind: 'restrictive', roles: ['editor'], operation: 'delete' })).toBe(
    'Users with the role editor can delete only documents that match {"state":"open"}, regardless of other policies.',
  );
});

test('a written list never belongs to several users', () => {
  const { check } = rulePolicy({ kind: 'own', field: 'owner' });
  expect(check).toEqual({ owner: { $eq: '$auth.uid', $not: { $type: 'array' } } });
});

test('a form needs a filter only for what is neither all documents nor own ones', () => {
  expect(scopeOf({})).toEqual({ kind: 'own', field: 'owner' });
  expect(scopeOf({ roles: ['anon'] }).kind).toBe('all');
  expect(scopeOf(rulePolicy({ kind: 'public' })).kind).toBe('all');
  expect(scopeOf(rulePolicy({ kind: 'own', field: 'author' }))).toEqual({
    kind: 'own',
    field: 'author',
  });
  expect(scopeOf({ name: 'open', using: { state: 'open' } }).kind).toBe('filter');
  expect(scopeOf({ name: 'given', using: { owner: '$auth.uid' }, check: {} }).kind).toBe('filter');
  expect(scopeOf({ name: 'new', operation: 'insert', check: { state: 'open' } }).kind).toBe(
    'filter',
  );
});
