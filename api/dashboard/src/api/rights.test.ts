import { expect, test } from 'vitest';
import { type Area, accessOf, type OperatorRole } from './rights';

test('a role covers its areas and no others', () => {
  const check = (role: OperatorRole | undefined, areas: Area[]) =>
    areas.map((area) => accessOf(role, area));
  const areas: Area[] = ['documents', 'users', 'admins', 'audit', 'cluster', 'settings'];
  expect(check(undefined, areas)).toEqual(areas.map(() => 'write'));
  expect(check('owner', areas)).toEqual(areas.map(() => 'write'));
  expect(check('developer', areas)).toEqual(['write', 'none', 'none', 'none', 'read', 'none']);
  expect(check('support', areas)).toEqual(['read', 'write', 'none', 'read', 'read', 'none']);
  expect(check('viewer', areas)).toEqual(['none', 'none', 'none', 'read', 'read', 'none']);
  const roles: OperatorRole[] = ['developer', 'support', 'viewer'];
  expect(roles.map((role) => accessOf(role, 'sql'))).toEqual(['write', 'read', 'read']);
  expect(check('auditor' as OperatorRole, areas)).toEqual(areas.map(() => 'none'));
});
