import { expect, test } from 'vitest';
import { inWords, refusals, refusedSetting } from './passwords';

test('rules of passwords are told in words', () => {
  expect(inWords({ min_length: 8, required_characters: [] })).toBe('At least 8 characters.');
  expect(inWords({ min_length: 10, required_characters: ['0123456789', '!?'] })).toBe(
    'At least 10 characters, including a digit, one of !?.',
  );
});

test('own refused passwords stand beside the built-in list, or in its place', () => {
  for (const setting of [null, [], ['acme'], ['*', 'acme']]) {
    const { refusesCommon, own } = refusals(setting);
    expect(refusedSetting(refusesCommon, own)).toEqual(setting);
  }
  expect(refusals(undefined)).toEqual({ refusesCommon: true, own: [] });
});
