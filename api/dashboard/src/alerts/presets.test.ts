import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { AlertRule } from './alerts';
import { describeRule, findFreeName, PRESETS } from './presets';

test('presets convert their threshold and are described with it', () => {
  const rules = PRESETS.map(
    (preset): AlertRule => ({ ...preset.build(preset.threshold), severity: 'warning' }),
  );
  expect(rules.map(describeRule)).toEqual([
    'More than 0.5 requests per second are failing with status 5xx.',
    'The p99 latency of app requests is more than 0.5 s.',
    'A node is low on disk space: less than 25% is free.',
    'A node is more than 5 s behind the leader.',
  ]);
});

test('no built-in rule is described with a placeholder', () => {
  const file = new URL('../../../alerts/src/defaults.json', import.meta.url);
  const rules: Record<string, AlertRule> = JSON.parse(readFileSync(file, 'utf8'));
  for (const rule of Object.values(rules)) expect(describeRule(rule)).not.toMatch(/[{}]/);
  expect(Object.values(rules).map(describeRule)).toContain(
    'The last successful backup is more than 36 h old.',
  );
});

test('a suggested name never replaces a rule', () => {
  expect(findFreeName('latency', ['errors'])).toBe('latency');
  expect(findFreeName('latency', ['latency', 'latency_2'])).toBe('latency_3');
});
