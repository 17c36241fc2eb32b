import { expect, test } from 'vitest';
import { recoveryProblem, stretches } from './stretches';

const backup = (time_ms: number | null, is_continuous: boolean) => ({
  due_at: '',
  state: 'done',
  node: 1,
  time_ms,
  is_continuous,
  is_missing: false,
});

test('a gap of the log ends a stretch', () => {
  expect(stretches([], 9)).toEqual([]);
  const all = [
    backup(null, false),
    backup(7, true),
    backup(5, false),
    backup(3, true),
    backup(1, false),
  ];
  expect(stretches(all, 9)).toEqual([
    { from: 1, to: 3 },
    { from: 5, to: 9 },
  ]);
});

test('a stretch ends where the log archive does', () => {
  const all = [backup(5, true), backup(3, false)];
  expect(stretches(all, 8)).toEqual([{ from: 3, to: 8 }]);
  expect(stretches(all, 4)).toEqual([{ from: 3, to: 5 }]);
});

test('backups that are no longer in the target give no recovery window', () => {
  const missing = { ...backup(3, false), is_missing: true };
  expect(stretches([missing], 9)).toEqual([]);
  expect(stretches([backup(5, false), missing], 9)).toEqual([{ from: 5, to: 9 }]);
  expect(recoveryProblem('missing')).toContain('Nothing can be restored');
  expect(recoveryProblem('available')).toBeUndefined();
});
