/** The rows of a result as text. */
import { type Json, stringify } from '../api/json';
import type { StatementResult } from './sql';

/** A value as text: a string without quotes, and anything else as JSON. */
export const formatValue = (value: Json, indent?: number): string =>
  typeof value === 'string' ? value : stringify(value, indent);

/** As in PostgreSQL's `COPY`, `NULL` is an empty field and an empty string is quoted. */
function toCsvField(value: Json): string {
  if (value === null) return '';
  const text = formatValue(value);
  return text === '' || /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

export function toCsv({ columns, rows }: StatementResult): string {
  const lines = [columns.map(({ name }) => name), ...rows];
  return lines.map((line) => `${line.map(toCsvField).join(',')}\r\n`).join('');
}

/** An array of objects. A column name that repeats gets a suffix, such as `id_2`. */
export function toJson({ columns, rows }: StatementResult): string {
  const names: string[] = [];
  for (const { name } of columns) {
    let free = name;
    for (let suffix = 2; names.includes(free); suffix += 1) free = `${name}_${suffix}`;
    names.push(free);
  }
  const toObject = (row: Json[]) =>
    Object.fromEntries(names.map((name, index) => [name, row[index] ?? null]));
  return `${stringify(rows.map(toObject), 2)}\n`;
}
