/** Presents SQL rows to the grid that also shows documents. */
import { linkOptions } from '@tanstack/react-router';
import type { Column } from '../documents/columns';
import type { Document } from '../documents/store';
import type { SqlDefinitions } from '../sql/sql';
import { isNumberType, shortenType } from '../tables/columnTypes';
import { findByName, findReference, formatName, type Relation } from '../tables/relations';
import { type CellText, type RowValues, toPath } from './statements';

const CHARACTER_PIXELS = 7.8;
const TYPE_CHARACTER_PIXELS = 6.4;
const PADDING_PIXELS = 44;
const WIDTH_PIXELS_MAX = 330;

export const readCell = (row: Document, column: string) =>
  (row[toPath(column)] ?? null) as CellText;

export const readKey = ({ primary_key }: Relation, row: Document): RowValues =>
  primary_key.map((column) => [column, readCell(row, column)]);

/** A row's ID is its key, so that a selection survives a refresh, or else its position. */
export function toGridRows({ columns, primary_key }: Relation, rows: CellText[][]): Document[] {
  return rows.map((values, index) => {
    const cells = Object.fromEntries(
      columns.map(({ name }, at) => [toPath(name), values[at] ?? null]),
    );
    const key = primary_key.map((name) => JSON.stringify(cells[toPath(name)])).join(', ');
    return {
      ...cells,
      id: `row ${key || index + 1}`,
      _revision: 0,
      _created_at: '',
      _updated_at: '',
    };
  });
}

export function toGridColumns(
  relation: Relation,
  rows: Document[],
  widths: Record<string, number>,
): Column[] {
  return relation.columns.map(({ name, type }) => {
    const target = findReference(relation, name);
    const label =
      shortenType(type).replace(/^public\./, '') +
      (relation.primary_key.includes(name) ? ' PK' : '') +
      (target ? ` → ${formatName(target)}` : '');
    const header = name.length * CHARACTER_PIXELS + label.length * TYPE_CHARACTER_PIXELS;
    const values = rows.map((row) => (readCell(row, name)?.length ?? 0) * CHARACTER_PIXELS);
    const fitted = Math.min(Math.max(header, ...values) + PADDING_PIXELS, WIDTH_PIXELS_MAX);
    const path = toPath(name);
    const numeric = isNumberType(type) && !target;
    return { path, name, label, numeric, width: widths[path] ?? Math.round(fitted) };
  });
}

/** The page of the row that a cell references. */
export function linkToReferenced(
  defined: SqlDefinitions | undefined,
  relation: Relation,
  row: Document,
  column: string,
) {
  const target = findReference(relation, column);
  const values = target?.key.columns.map((name) => readCell(row, name)) ?? [];
  if (!target || values.includes(null)) return undefined;
  const id = values[0] ?? '';
  if (target.schema === 'auth') return linkOptions({ to: '/users', search: { user: id } });
  const table = findByName(defined?.tables ?? [], target);
  const filters = target.key.referenced_columns.map((name, at) => [name, '=', values[at]]);
  return linkOptions({
    to: '/collections/$collection',
    params: { collection: table?.collection ?? target.name },
    search: table ? { where: JSON.stringify(filters) } : { doc: id },
  });
}
