import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { AlertRule } from './alerts';
import { BUILT_IN_NAMES } from './names';
import { listRules } from './states';

test('every built-in rule has a name', () => {
  const file = new URL('../../../alerts/src/defaults.json', import.meta.url);
  const ids = Object.keys(JSON.parse(readFileSync(file, 'utf8')));
  expect(ids.filter((id) => !BUILT_IN_NAMES.has(id))).toEqual([]);
});

test('rules are listed by state, then by name', () => {
  const rule: AlertRule = { summary: '', severity: 'warning', conditions: [] };
  const listed = listRules({
    rules: {
      backup_old: { ...rule, enabled: false },
      errors: rule,
      constructor: rule,
      slow_fsync: rule,
      waiting_orders: rule,
    },
    active: [{ rule: 'waiting_orders' }],
    silences: { slow_fsync: 1, waiting_orders: 1 },
  });
  expect(listed.map(({ state, name }) => `${state}: ${name}`)).toEqual([
    'Firing: Waiting orders',
    'Silenced: Slow disk',
    'OK: Constructor',
    'OK: Server errors',
    'Disabled: Backup too old',
  ]);
});
