/** Files on their way into a collection, and documents on their way into a file. */
import { isObject, parse, stringify } from '../api/json';
import { lines } from '../api/lines';
import { ApiError, read, send, step, url } from '../api/request';
import { fieldAt } from '../fields/mistakes';
import { saveFile } from '../ui/saveFile';

/** Files that can be imported, by the ends of their names. */
export const FILE_TYPES = '.csv,.tsv,.json,.jsonl,.ndjson,.txt';

/** Rejected records that are kept to be shown and downloaded. */
const REJECTED_MAX = 100_000;

/** `TextDecoder` removes a byte order mark, but does not select the encoding by it. */
const MARKS = [
  { encoding: 'utf-8', bytes: [0xef, 0xbb, 0xbf] },
  { encoding: 'utf-16le', bytes: [0xff, 0xfe] },
  { encoding: 'utf-16be', bytes: [0xfe, 0xff] },
];

export interface Rejected {
  line: number;
  /** The line that it ends on, if that is another one. */
  last_line?: number | undefined;
  detail: string;
}

export interface Preview {
  /** Records that would be inserted. */
  accepted: number;
  rejected: number;
  /** The line on which records begin. */
  records_line: number;
  documents: { [field: string]: unknown }[];
  faults: Rejected[];
  /** What may surprise whoever imports the file. */
  notes: string[];
}

export interface Progress {
  inserted: number;
  replaced: number;
  /** How many records are rejected; the list may have fewer. */
  refused: number;
  rejected: Rejected[];
  complete: boolean;
}

/** How a file is written, where it does not tell by itself. */
export interface FileOptions {
  /** The encoding of its text. */
  charset?: string;
  separator?: string;
  decimal?: string;
  dates?: string;
  /** The field that becomes the id. */
  id_field?: string;
}

/** A file as the API takes it. */
export interface Upload {
  type: 'text/csv' | 'application/x-ndjson';
  body: Blob;
  /** The encoding of `body`, unless it is UTF-8. */
  charset?: string | undefined;
  options?: FileOptions;
  form?: 'row' | undefined;
  /** The line on which records begin: above it are names of columns. */
  recordsLine?: number | undefined;
}

/** The encoding that the byte order mark of a file names, if it has one. */
async function readMark(file: Blob): Promise<string | undefined> {
  const start = new Uint8Array(await file.slice(0, 3).arrayBuffer());
  return MARKS.find(({ bytes }) => bytes.every((byte, at) => start[at] === byte))?.encoding;
}

/** The text of a file, by its byte order mark or in `charset`. Fails if it does not decode. */
async function decode(file: Blob, charset = 'utf-8'): Promise<string> {
  const decoder = new TextDecoder((await readMark(file)) ?? charset, { fatal: true });
  return decoder.decode(await file.arrayBuffer());
}

/** Advice without the options of the command line, which a page has as controls. */
export const withoutOptions = (text: string): string =>
  text.replace(/(?:;|:|,)[^;:]*(?<![\w-])--[a-z].*$/s, '').replace(/ \(request parameters.*$/s, '');

/** The node decodes CSV itself, but takes JSON as lines of UTF-8. */
export async function prepare(file: File, charset?: string): Promise<Upload> {
  if (/\.(csv|tsv|txt)$/i.test(file.name)) return { type: 'text/csv', body: file, charset };
  const unchanged: Upload = { type: 'application/x-ndjson', body: file, charset };
  const isUtf8 = !charset && !(await readMark(file));
  if (isUtf8 && !SPANS_LINES.test(await file.slice(0, 1_000).text())) return unchanged;
  const text = await decode(file, charset).catch(() => undefined);
  // The node refuses such a file, and names the line.
  if (text === undefined) return unchanged;
  return { type: 'application/x-ndjson', body: new Blob([toLines(text)]) };
}

/** The start of an array, or of an object over several lines. */
const SPANS_LINES = /^\s*(\[|\{\s*\n)/;

/** Puts each record of an array, or a file's only object, on one line. */
function toLines(text: string): string {
  if (!SPANS_LINES.test(text)) return text;
  try {
    const value = parse(text);
    return (Array.isArray(value) ? value : [value]).map((one) => stringify(one)).join('\n');
  } catch (error) {
    if (text.trimStart().startsWith('[')) throw error;
    return text;
  }
}

const target = (collection: string, parameters: Record<string, string | undefined>) =>
  url(`/api/${step(collection)}`, parameters);

/** The parameter `form` for files: a SQL table has rows, and any other collection documents. */
export async function findFileForm(collection: string): Promise<'row' | undefined> {
  const path = `/admin/collections/${step(collection)}`;
  return (await read<{ defined_in_sql?: boolean }>(path)).defined_in_sql ? 'row' : undefined;
}

/** The request that brings a file, and the parameters that say how it is written. */
function request({ type, body, charset, form, options = {} }: Upload) {
  const { charset: _, ...parameters } = { ...options, form };
  const content = charset ? `${type}; charset=${charset}` : type;
  return { init: { method: 'POST', headers: { 'Content-Type': content }, body }, parameters };
}

export async function preview(collection: string, upload: Upload): Promise<Preview> {
  const { init, parameters } = request(upload);
  const response = await send(target(collection, { dry_run: 'true', ...parameters }), init);
  return (await response.json()) as Preview;
}

/** Dates that a date field refuses as the file has them. */
export interface UnreadDates {
  example: string;
  /** Options by which all of them can be read. */
  orders: ('day-first' | 'month-first')[];
}

const UNREAD_DATE = /"((\d\d?)[./-](\d\d?)[./-](\d{4})[^"]*)" is not a "date/;

const isDate = (year: number, month: number, day: number): boolean => {
  const date = new Date(Date.UTC(year, month - 1, day));
  return date.getUTCMonth() === month - 1 && date.getUTCDate() === day;
};

/** Dates among the faults of a trial that the option *Dates* would read. */
export function unreadDates(faults: Rejected[]): UnreadDates | undefined {
  const found = faults.flatMap(({ detail }) => {
    const [, text = '', first, second, year] = detail.match(UNREAD_DATE) ?? [];
    const [one, two] = [Number(first), Number(second)];
    const [day, month] = [isDate(Number(year), two, one), isDate(Number(year), one, two)];
    return day || month ? [{ text, day, month }] : [];
  });
  const [example] = found;
  if (!example) return undefined;
  const days = found.filter(({ day }) => day).length;
  const months = found.filter(({ month }) => month).length;
  // A few may be mistakes: the order that reads most of them is the file's.
  return {
    example: example.text,
    orders: [
      ...(days >= months ? (['day-first'] as const) : []),
      ...(months >= days ? (['month-first'] as const) : []),
    ],
  };
}

const MISSING_USER = /^document (".*") does not exist in collection "_users"$/;

/** A field and what is wrong with it, in words that need no JSON. */
function faultAt(path: string, message: string): string {
  const told = message
    .replace(/ is not a "date"$/, ' is not a date such as 2026-03-01')
    .replace(MISSING_USER, 'user $1 does not exist');
  return `${fieldAt(path)}: ${told}`;
}

/** Why a line of a file cannot be imported, as this page tells it. */
export function faultText(detail: string): string {
  const [, path, message] = detail.match(/^(\/\S+) (.*)$/s) ?? [];
  return path && message ? faultAt(path, message) : withoutOptions(detail);
}

/** Why a record is refused: each field that is at fault, or the record as a whole. */
export function reasonOf(report: {
  detail?: string;
  errors?: { path: string; message: string }[];
}): string {
  const fields = (report.errors ?? []).filter(({ path }) => path.length > 1);
  if (fields.length === 0) return report.detail ?? '';
  // A path begins with the place of the record among those that are written together.
  return fields
    .map(({ path, message }) => faultAt(path.replace(/^\/\d+(?=\/)/, ''), message))
    .join('; ');
}

/** Imports the records one by one; `onProgress` hears of it now and then. */
export async function insertAll(
  collection: string,
  upload: Upload,
  upsert: boolean,
  onProgress: (progress: Progress) => void,
): Promise<Progress> {
  const { init, parameters } = request(upload);
  const path = target(collection, { upsert: upsert ? 'true' : undefined, ...parameters });
  const response = await send(path, init);
  const progress: Progress = {
    inserted: 0,
    replaced: 0,
    refused: 0,
    rejected: [],
    complete: false,
  };
  let told = 0;
  for await (const line of lines(response)) {
    const report = JSON.parse(line) as {
      status?: number;
      line: number;
      last_line?: number;
      detail?: string;
      errors?: { path: string; message: string }[];
      complete?: boolean;
      failed?: number;
    };
    if (report.complete !== undefined) {
      progress.complete = report.complete;
      progress.refused = report.failed ?? progress.refused;
    } else if (report.status === 201) progress.inserted += 1;
    else if (report.status === 200) progress.replaced += 1;
    else {
      progress.refused += 1;
      const { line, last_line } = report;
      const detail = reasonOf(report);
      if (progress.rejected.length < REJECTED_MAX) {
        progress.rejected.push({ line, last_line, detail });
      }
    }
    if (Date.now() - told > 200) {
      told = Date.now();
      onProgress({ ...progress });
    }
  }
  if (!progress.complete) {
    const detail =
      progress.rejected.at(-1)?.detail ?? 'The connection closed before the import finished.';
    throw new ApiError(0, 'incomplete', `Stopped after ${progress.inserted} documents`, detail);
  }
  return progress;
}

/** How many of `total` rejected records a list has: its last entry may stand for the rest of a file. */
export function countListed(faults: Rejected[], total: number): number {
  const last = faults.at(-1);
  if (!last) return 0;
  const lines = (last.last_line ?? last.line) - last.line + 1;
  return faults.length - 1 + Math.min(lines, total - faults.length + 1);
}

/** The rejected lines of a file, as they stand in it, behind what is above its records. */
export async function rejectedLines(
  { type, body, charset, recordsLine = 2 }: Upload,
  rejected: Rejected[],
): Promise<string> {
  const isTable = type === 'text/csv';
  const all = (await decode(body, charset)).split(isTable ? /\r\n|\r|\n/ : '\n');
  const found = rejected.flatMap(({ line, last_line = line }) => all.slice(line - 1, last_line));
  return [...(isTable ? all.slice(0, recordsLine - 1) : []), ...found].join('\n');
}

/** All documents that match, as a file. */
export async function exportFile(
  collection: string,
  type: 'text/csv' | 'application/x-ndjson',
  parameters: {
    filter?: string | undefined;
    order?: string | undefined;
    select?: string | undefined;
  },
): Promise<void> {
  const path = target(collection, { ...parameters, form: await findFileForm(collection) });
  const response = await send(path, { headers: { Accept: type } });
  saveFile(`${collection}.${type === 'text/csv' ? 'csv' : 'jsonl'}`, await response.blob());
}

/** A value as a cell of a preview shows it. */
export const cell = (value: unknown): string =>
  typeof value === 'string'
    ? value
    : value === undefined
      ? ''
      : isObject(value as never)
        ? JSON.stringify(value)
        : String(value);
