/** Which columns a table shows, and how wide they are. */

import { useLocalStorage } from '@mantine/hooks';
import { at, isNumber, isObject, type Json, stringify } from '../api/json';
import type { FieldKind } from './fieldInfo';
import { DISTANCE } from './searchIndexes';
import { chooseShortener, ID_LETTERS } from './shortIds';
import type { Document } from './store';

export interface ColumnType {
  kind: FieldKind;
  /** The type as the column header shows it. */
  label: string;
  /** Whether cells show titles instead of the IDs that they store. */
  isNamed: boolean;
  /** Whether SQL declares an integer, which keys store with leading zeros. */
  isSqlInteger?: boolean;
}

export interface Column extends Partial<ColumnType> {
  path: string;
  /** The header, if it differs from the path. */
  name?: string;
  width: number;
  /** Numbers stand to the right. */
  numeric: boolean;
  /** Set if the column is too narrow for its IDs. */
  shorten?: (id: string) => string;
}

/** Columns that are shown unless the view names them. */
const SHOWN_MAX = 24;
const WIDTH_MIN = 60;
const WIDTH_MAX = 320;
const LETTER = 7.8;
const SPACE = 30;
/** Letters of what documents and users are called, about. */
const TITLE_LETTERS = 22;
/** The width of a character of a type label, and of the icon in a cell. */
const TYPE_LETTER = 6.6;
const ICON = 18;
/** Characters of a timestamp in local time. */
const TIME_LETTERS = 19;
/** Letters of a value that a cell holds. */
const PREVIEW = 200;
/** Items or fields beyond which a cell tells their number. */
const ITEMS_MAX = 20;
/** Documents that decide on the columns. */
const SAMPLE = 100;

/** A value as a cell shows it. */
export function preview(value: Json | undefined): string {
  if (value === undefined) return '';
  if (typeof value === 'string') return value.slice(0, PREVIEW);
  if (Array.isArray(value) && value.length > ITEMS_MAX) return `[${value.length} items]`;
  if (isObject(value) && Object.keys(value).length > ITEMS_MAX)
    return `{${Object.keys(value).length} fields}`;
  return stringify(value).slice(0, PREVIEW);
}

/** A value in a table: texts of a list stand there without signs. */
export function cellText(value: Json | undefined): string {
  const isPlain =
    Array.isArray(value) &&
    value.length > 0 &&
    value.length <= ITEMS_MAX &&
    value.every((one) => typeof one === 'string');
  return isPlain ? value.join(', ').slice(0, PREVIEW) : preview(value);
}

/** Chosen columns in an address: commas stand between them, and may be in their names. */
export const columnsText = (paths: string[]): string =>
  paths.map((path) => path.replaceAll('%', '%25').replaceAll(',', '%2C')).join(',');
export const readColumns = (text: string): string[] =>
  text.split(',').map((path) => path.replaceAll('%2C', ',').replaceAll('%25', '%'));

/** All fields of these documents, in the order in which they come. */
export function fields(documents: Document[]): string[] {
  const found = new Set<string>(['id']);
  // Those that are near something tell how far they are away.
  if (documents.some((document) => Object.hasOwn(document, DISTANCE))) found.add(DISTANCE);
  for (const document of documents.slice(0, SAMPLE)) {
    for (const field of Object.keys(document)) if (!field.startsWith('_')) found.add(field);
  }
  return [...found, '_revision', '_created_at', '_updated_at'];
}

export function columns(
  documents: Document[],
  chosen: string[] | undefined,
  widths: Record<string, number>,
  types: ReadonlyMap<string, ColumnType> = new Map(),
): Column[] {
  const paths =
    chosen ??
    fields(documents)
      .filter((field) => !field.startsWith('_') || field === DISTANCE)
      .slice(0, SHOWN_MAX);
  const sample = documents.slice(0, SAMPLE);
  return paths.map((path) => {
    const values = sample.map((document) => at(document, path)).filter((value) => value != null);
    const letters = values.map((value) => cellText(value).length).sort((a, b) => a - b);
    const common = letters[Math.floor(letters.length * 0.9)] ?? 0;
    const isLongId = path === 'id' && common > TITLE_LETTERS;
    const type = types.get(path);
    const usual = isLongId
      ? ID_LETTERS + 2
      : type?.isNamed
        ? TITLE_LETTERS
        : type?.kind === 'time'
          ? TIME_LETTERS
          : common;
    const hasIcon = type !== undefined && ['boolean', 'date', 'time'].includes(type.kind);
    const header = (path.length + 1) * LETTER + (type?.label.length ?? 2) * TYPE_LETTER;
    const wanted = Math.max(header, usual * LETTER + (hasIcon ? ICON : 0)) + SPACE;
    const width = widths[path] ?? Math.round(Math.min(Math.max(wanted, WIDTH_MIN), WIDTH_MAX));
    const isCut = isLongId && width < common * LETTER;
    return {
      ...type,
      path,
      width,
      shorten: isCut ? chooseShortener(sample.map(({ id }) => id)) : undefined,
      numeric: values.length > 0 && values.every((value) => isNumber(value)),
    };
  });
}

export function useWidths(collection: string) {
  return useLocalStorage<Record<string, number>>({
    key: `aerodb.widths.${collection}`,
    defaultValue: {},
    getInitialValueInEffect: false,
  });
}
