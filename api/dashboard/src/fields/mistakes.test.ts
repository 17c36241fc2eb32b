import { expect, test } from 'vitest';
import { ApiError } from '../api/request';
import { explained, fieldAt, mistakesByField, withFields } from './mistakes';

type Mistake = ApiError['mistakes'][number];

const MISTAKES = [
  [['/due', 'format', '"soon" is not a "date"'], 'due', 'must be a date, such as 2026-03-01'],
  [['', 'required', '"title" is a required property'], 'title', 'is required'],
  [['/address', 'required', '"city" is a required property'], 'address.city', 'is required'],
  [['/priority', 'type', '"3" is not of type "integer"'], 'priority', 'must be an integer'],
  [
    ['/a~1b', 'maximum', '9 is greater than the maximum of 5'],
    'a/b',
    '9 is greater than the maximum of 5',
  ],
] as const;

const mistake = ([path, code, message]: readonly [string, string, string]) =>
  ({ path, code, message }) as unknown as Mistake;

test.each(MISTAKES)('the mistake %j names its field', (found, field, text) => {
  const { path, message } = explained(mistake(found));
  expect([fieldAt(path), message]).toEqual([field, text]);
});

test('errors of documents name their fields', () => {
  const mistakes = MISTAKES.slice(1, 3).map(([found]) => mistake(found));
  const error = new ApiError(422, 'schema_violation', 'Schema violated', 'no', 'r', mistakes);
  const told = withFields(error) as ApiError;
  expect(told.message).toBe('title is required; address.city is required.');
  for (const one of [error, told])
    expect(mistakesByField(one)).toEqual({ title: 'is required', address: 'city is required' });
  const other = new ApiError(404, 'not_found', 'Not found', 'gone');
  expect(withFields(other)).toBe(other);
});
