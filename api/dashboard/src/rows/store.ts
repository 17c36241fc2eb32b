/** Runs the statements of the row editor. */
import { queryOptions } from '@tanstack/react-query';
import { client } from '../api/queries';
import { write } from '../api/request';
import { runReadOnly, type ScriptResults } from '../sql/sql';
import type { QualifiedName } from '../tables/relations';
import { done } from '../ui/notify';
import { type CellText, type RowValues, updateRow } from './statements';

/** The rows of a query whose columns are all text. */
export const textRows = (sql: string, asUser?: string) =>
  queryOptions({
    queryKey: ['rows', sql, asUser],
    queryFn: async () => ((await runReadOnly(sql, asUser)).results[0]?.rows ?? []) as CellText[][],
    // `runReadOnly` retries.
    retry: false,
    // Each run as a user is audited.
    refetchOnWindowFocus: asUser === undefined,
  });

export async function refreshRows(): Promise<void> {
  void client.invalidateQueries({ queryKey: ['collections'] });
  await client.invalidateQueries({ queryKey: ['rows'] });
}

/** Runs one transaction of data statements, and fails unless it changes a row. */
export async function writeRows(sql: string) {
  const { results } = (await write<ScriptResults>('POST', '/admin/sql', { sql })).value;
  await refreshRows();
  const rowCount = results.reduce((sum, { row_count }) => sum + row_count, 0);
  if (rowCount === 0)
    throw new Error(
      'No row was changed. Someone else has changed or deleted it, or a trigger skipped the write. Open it again to see its current values.',
    );
  return { rowCount, returned: (results[0]?.rows[0] ?? []) as CellText[] };
}

/** Changes some columns of a row, and offers to undo that. */
export async function saveRow(
  table: QualifiedName,
  key: RowValues,
  before: RowValues,
  after: RowValues,
): Promise<void> {
  const { returned } = await writeRows(updateRow(table, key, before, after));
  const stored: RowValues = [...key, ...after].map(([name], at) => [name, returned[at] ?? null]);
  const undo = updateRow(table, stored.slice(0, key.length), stored.slice(key.length), before);
  done(`Saved ${after.map(([column]) => column).join(', ')}`, () => writeRows(undo));
}
