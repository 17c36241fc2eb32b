/** Values as people read them. */
const whole = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat('en-US', { maximumFractionDigits: 1 });

export const count = (value: number): string => whole.format(value);

export function plural(value: number, one: string, many = `${one}s`): string {
  return `${count(value)} ${value === 1 ? one : many}`;
}

/** An identifier as words: `sql_upgrade_failed` becomes `SQL upgrade failed`. */
export function humanize(identifier: string): string {
  const words = identifier.replaceAll('_', ' ').replace(/\bsql\b/g, 'SQL');
  return words.charAt(0).toUpperCase() + words.slice(1);
}

export function bytes(value: number | null | undefined): string {
  if (value == null) return '–';
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  let shown = value;
  let unit = 0;
  while (shown >= 999.5 && unit < units.length - 1) {
    shown /= 1000;
    unit += 1;
  }
  return `${shown < 10 && unit > 0 ? precise.format(shown) : whole.format(shown)} ${units[unit]}`;
}

export function rate(value: number): string {
  return value < 10 ? precise.format(value) : whole.format(value);
}

export function duration(milliseconds: number | null | undefined): string {
  if (milliseconds == null) return '–';
  if (milliseconds === 0) return '0 s';
  if (milliseconds < 1) return `${precise.format(milliseconds * 1000)} µs`;
  if (milliseconds < 1000) return `${precise.format(milliseconds)} ms`;
  const seconds = milliseconds / 1000;
  if (seconds < 60) return `${precise.format(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  const rest = minutes % 60;
  if (hours < 48) return rest === 0 ? `${hours} h` : `${hours} h ${rest} min`;
  return `${Math.floor(hours / 24)} days`;
}

/** A time of the API in the browser's time zone. */
export function time(value: string | number | undefined): string {
  if (value === undefined) return '–';
  const date = new Date(value);
  if (Number.isNaN(date.getTime())) return String(value);
  return date.toLocaleString('sv-SE', { dateStyle: 'short', timeStyle: 'medium' });
}

/** A time as `at 14:05`, with the day unless it is today. */
export function moment(time: number): string {
  const date = new Date(time);
  const clock = date.toLocaleTimeString('sv-SE', { timeStyle: 'short' });
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? `at ${clock}` : `on ${date.toLocaleDateString('sv-SE')} at ${clock}`;
}
