import { expect, test } from 'vitest';
import { fromCron, inWords, toCron } from './rhythm';

test('a schedule is a choice for people, and the same expression again', () => {
  for (const [cron, words] of [
    ['0 3 * * *', 'every day at 03:00 (UTC)'],
    ['30 22 * * 6', 'every Saturday at 22:30 (UTC)'],
    ['0 */6 * * *', 'every 6 hours'],
    ['0 3 1 * *', 'on the schedule 0 3 1 * * (UTC)'],
  ] as const) {
    expect(toCron(fromCron(cron))).toBe(cron);
    expect(inWords(cron, 'UTC')).toBe(words);
  }
});
