/** When backups are due: a choice for people, and the cron expression that the cluster keeps. */

export type Rhythm = 'hours' | 'day' | 'week' | 'cron';

export interface When {
  rhythm: Rhythm;
  /** Of a day or a week, as a field for a time has it. */
  time: string;
  /** As cron counts: 0 is Sunday. */
  weekday: string;
  cron: string;
}

export const RHYTHMS: { value: Rhythm; label: string }[] = [
  { value: 'hours', label: 'Every 6 hours' },
  { value: 'day', label: 'Every day' },
  { value: 'week', label: 'Every week' },
  { value: 'cron', label: 'Cron expression' },
];
export const WEEKDAYS = [
  'Sunday',
  'Monday',
  'Tuesday',
  'Wednesday',
  'Thursday',
  'Friday',
  'Saturday',
];

const EVERY_6_HOURS = '0 */6 * * *';
const TIMED = /^(\d{1,2}) (\d{1,2}) \* \* (\*|[0-6])$/;

/** The choice that an expression stands for. */
export function fromCron(text: string): When {
  const cron = text.trim().replaceAll(/\s+/g, ' ');
  const usual = { time: '03:00', weekday: '0', cron };
  if (cron === EVERY_6_HOURS) return { ...usual, rhythm: 'hours' };
  const [, minute, hour, weekday] = TIMED.exec(cron) ?? [];
  if (!minute || !hour || !weekday) return { ...usual, rhythm: 'cron' };
  const time = `${hour.padStart(2, '0')}:${minute.padStart(2, '0')}`;
  if (weekday === '*') return { ...usual, time, rhythm: 'day' };
  return { ...usual, time, weekday, rhythm: 'week' };
}

export function toCron({ rhythm, time, weekday, cron }: When): string {
  const [hour, minute] = time.split(':').map(Number);
  if (rhythm === 'hours') return EVERY_6_HOURS;
  if (rhythm === 'cron') return cron.trim();
  return `${minute ?? 0} ${hour ?? 0} * * ${rhythm === 'week' ? weekday : '*'}`;
}

/** When backups are due, in a sentence. */
export function inWords(cron: string, zone: string): string {
  const when = fromCron(cron);
  if (when.rhythm === 'hours') return 'every 6 hours';
  if (when.rhythm === 'cron') return `on the schedule ${cron} (${zone})`;
  const day = when.rhythm === 'day' ? 'every day' : `every ${WEEKDAYS[Number(when.weekday)]}`;
  return `${day} at ${when.time} (${zone})`;
}
