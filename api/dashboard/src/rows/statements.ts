/**
 * The SQL that reads and writes rows. Every value travels as PostgreSQL's text for it, so nothing is
 * rounded, and the server converts each literal to its column's type.
 */
import { readOrder } from '../documents/order';
import { listNames, quoteName, quoteQualified, quoteValue } from '../sql/text';
import type { QualifiedName, Relation } from '../tables/relations';

export type CellText = string | null;
/** Pairs of a column and its value. An object would mistake names such as `constructor`. */
export type RowValues = [column: string, value: CellText][];
export type RowFilter = [column: string, operator: string, value: string];

export const PAGE_ROWS = 100;
/** The grid reads no more of a value. The editor reads all of it. */
export const PREVIEW_CHARACTERS_MAX = 500;
export const OPERATORS = [
  '=',
  '<>',
  '>',
  '>=',
  '<',
  '<=',
  'like',
  'ilike',
  'in',
  'is null',
  'is not null',
];

/** Identifies a column in the grid and in `order`, whatever characters its name has. */
export const toPath = (column: string): string => `(${encodeURIComponent(column)})`;

export const takesValue = (operator: string): boolean => !operator.startsWith('is ');

/** Reads the URL parameter. A link can supply names and values, but no SQL. */
export function parseFilters(text = '[]'): RowFilter[] | undefined {
  const isFilter = (it: unknown) =>
    Array.isArray(it) &&
    it.length === 3 &&
    it.every((part) => typeof part === 'string') &&
    OPERATORS.includes(String(it[1]));
  try {
    const filters: unknown = JSON.parse(text);
    return Array.isArray(filters) && filters.every(isFilter) ? filters : undefined;
  } catch {
    return undefined;
  }
}

function renderFilter([column, operator, value]: RowFilter): string {
  const name = quoteName(column);
  if (!takesValue(operator)) return `${name} ${operator}`;
  if (operator === 'in')
    return `${name} in (${value
      .split(',')
      .map((it) => quoteValue(it.trim()))
      .join(', ')})`;
  return `${name}${operator.endsWith('like') ? '::text' : ''} ${operator} ${quoteValue(value)}`;
}

function renderSource(relation: QualifiedName, filters: RowFilter[]): string {
  const where = filters.length > 0 ? ` where ${filters.map(renderFilter).join(' and ')}` : '';
  return `from ${quoteQualified(relation)} as listed${where}`;
}

const castToText = (column: string) => `${quoteName(column)}::text`;
const renderPair = ([column, value]: RowValues[number]) =>
  `${quoteName(column)} = ${quoteValue(value)}`;
const renderKey = (key: RowValues) => key.map(renderPair).join(' and ');

/** One page and one more row, which tells whether another page follows. Pages count from 1. */
export function selectPage(
  relation: Relation,
  filters: RowFilter[],
  order: string | undefined,
  page: number,
): string {
  const { columns, primary_key: key } = relation;
  const values = columns.map(({ name }) =>
    key.includes(name) ? castToText(name) : `left(${castToText(name)}, ${PREVIEW_CHARACTERS_MAX})`,
  );
  const sorted = readOrder(order).flatMap(({ path, descending }) =>
    columns.filter(({ name }) => toPath(name) === path).map(({ name }) => ({ name, descending })),
  );
  // Without an order, rows come in the stable order of their storage, which needs no sort.
  const ties = key.filter((name) => sorted.length > 0 && sorted.every((it) => it.name !== name));
  // An unqualified name would sort by the text in the result.
  const terms = [...sorted, ...ties.map((name) => ({ name, descending: false }))].map(
    ({ name, descending }) => `listed.${quoteName(name)}${descending ? ' desc' : ''}`,
  );
  const orderBy = terms.length > 0 ? ` order by ${terms.join(', ')}` : '';
  const range = `limit ${PAGE_ROWS + 1} offset ${(page - 1) * PAGE_ROWS}`;
  return `select ${values.join(', ')} ${renderSource(relation, filters)}${orderBy} ${range}`;
}

export const countRows = (relation: QualifiedName, filters: RowFilter[]): string =>
  `select count(*)::text ${renderSource(relation, filters)}`;

export const selectRow = (table: QualifiedName, key: RowValues, columns: string[]): string =>
  `select ${columns.map(castToText).join(', ')} from ${quoteQualified(table)} where ${renderKey(key)}`;

export function insertRow(table: QualifiedName, values: RowValues): string {
  const head = `insert into ${quoteQualified(table)}`;
  if (values.length === 0) return `${head} default values`;
  const literals = values.map(([, value]) => quoteValue(value)).join(', ');
  return `${head} (${listNames(values.map(([column]) => column))}) values (${literals})`;
}

/** Matches no row if a column no longer has its value in `before`. Returns the key and the values. */
export function updateRow(
  table: QualifiedName,
  key: RowValues,
  before: RowValues,
  after: RowValues,
): string {
  const unchanged = before.map(
    ([column, value]) => `${castToText(column)} is not distinct from ${quoteValue(value)}`,
  );
  return [
    `update ${quoteQualified(table)} set ${after.map(renderPair).join(', ')}`,
    `where ${[renderKey(key), ...unchanged].join(' and ')}`,
    `returning ${[...key, ...after].map(([column]) => castToText(column)).join(', ')}`,
  ].join(' ');
}

/** One statement for each row, which always finds it by its key. They are one transaction. */
export const deleteRows = (table: QualifiedName, keys: RowValues[]): string =>
  keys.map((key) => `delete from ${quoteQualified(table)} where ${renderKey(key)};`).join('\n');

const CHOICES_MAX = 20;
/** The rows that a search for a referenced row reads. */
export const SEARCHED_ROWS_MAX = 5_000;

/** Rows that a foreign key can reference, each as its key and a label. */
export function selectChoices(
  table: QualifiedName,
  key: string,
  label: string,
  search: string,
): string {
  const values = `${castToText(key)} as k, left(${castToText(label)}, 80) as l`;
  const rows = `select ${values} from ${quoteQualified(table)} limit ${SEARCHED_ROWS_MAX}`;
  const matches = `strpos(lower(concat(k, ' ', l)), lower(${quoteValue(search)})) > 0`;
  return `select k, l from (${rows}) as choices where ${matches} limit ${CHOICES_MAX}`;
}
