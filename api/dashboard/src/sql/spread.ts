/** `SELECT *` returns the undeclared fields of a schemaless table in one column named `*`. */
import { isObject, type Json } from '../api/json';
import type { StatementResult } from './sql';

/** With more distinct fields, the column stays as it is. */
const FIELDS_MAX = 100;

/** The fields in column `at`, or nothing if the column cannot be spread. */
function listFields({ columns, rows }: StatementResult, at: number): string[] | undefined {
  if (columns[at]?.name !== '*') return undefined;
  const fields = new Set<string>();
  for (const { [at]: value } of rows) {
    if (value === null) continue;
    if (!isObject(value)) return undefined;
    for (const field of Object.keys(value)) fields.add(field);
    if (fields.size > FIELDS_MAX) return undefined;
  }
  return fields.size > 0 ? [...fields] : undefined;
}

const readField = (value: Json, field: string): Json =>
  isObject(value) && Object.hasOwn(value, field) ? (value[field] ?? null) : null;

/** Gives each undeclared field a column of its own. */
export function spreadFields(result: StatementResult): StatementResult {
  const fields = result.columns.map((_, at) => listFields(result, at));
  if (fields.every((found) => found === undefined)) return result;
  const columns = result.columns.flatMap(
    (column, at) => fields[at]?.map((name) => ({ name, type: 'dynamic' })) ?? [column],
  );
  const rows = result.rows.map((row) =>
    row.flatMap((value, at) => fields[at]?.map((field) => readField(value, field)) ?? [value]),
  );
  return { ...result, columns, rows };
}
