/** Reading and writing documents, with exact numbers, and undoing what was written. */
import { isObject, type Json, type JsonObject, parse } from '../api/json';
import {
  ApiError,
  exchange,
  patiently,
  send,
  step,
  url,
  type Written,
  write,
} from '../api/request';
import { type Change, patch } from './diff';

export interface Document extends JsonObject {
  id: string;
  _revision: number;
  _created_at: string;
  _updated_at: string;
}

export interface Page {
  items: Document[];
  next_cursor: string | null;
  revision: number;
  count?: number;
}

export interface View {
  filter?: string | undefined;
  /**
   * A `$near` beside the filter, which matches the same documents with it: for the order alone. It
   * may be too long for an address.
   */
  near?: JsonObject | undefined;
  order?: string | undefined;
  select?: string[] | undefined;
  as_of?: number | undefined;
  /** Documents to skip. */
  offset?: number | undefined;
}

export interface Version {
  from: number;
  to: number | null;
  document: Document;
}

export interface VersionPage {
  items: Version[];
  next_cursor: string | null;
}

/** Documents of a page, unless they are long. */
const PAGE = 100;
/** Bytes that the documents of a page have, about, and documents that it has at least. */
const PAGE_BYTES = 2_000_000;
/** Bytes of a value that lists have; more of it is read with the document. */
export const PREVIEW = { 'Aerodb-Preview-Bytes': '400' };
const PAGE_MIN = 5;
/** Versions of a page: a counter may have thousands. */
const VERSIONS = 50;
/** Operations of one transaction. */
const OPERATIONS_MAX = 1_000;

const path = (collection: string, id?: string) =>
  id === undefined ? `/api/${step(collection)}` : `/api/${step(collection)}/${step(id)}`;

const jsonPatch = { 'Content-Type': 'application/json-patch+json' };
const ifMatch = (revision: number) => ({ 'If-Match': `"${revision}"` });

/** The body of a query for this view. */
export function body({ filter, near, order, select, as_of, offset }: View): JsonObject {
  const whole = filter ? parse(filter) : undefined;
  const conditions = near && whole ? { $and: [near, whole] } : (near ?? whole);
  return {
    ...(conditions === undefined ? {} : { filter: conditions }),
    ...(order ? { order } : {}),
    ...(select ? { select } : {}),
    ...(as_of === undefined ? {} : { as_of }),
    ...(offset === undefined ? {} : { offset }),
  };
}

/** How many documents of this average size make a page. */
export function pageOf(bytes: number): number {
  return Math.max(PAGE_MIN, Math.min(PAGE, Math.floor(PAGE_BYTES / Math.max(bytes, 1))));
}

export function list(
  collection: string,
  view: View,
  cursor: string | null,
  signal?: AbortSignal,
  limit = PAGE,
  headers: Record<string, string> = {},
): Promise<Page> {
  const wanted = { ...body(view), limit, ...(cursor ? { cursor } : {}) };
  return exchange<Page>('POST', `${path(collection)}/query`, wanted, headers, signal);
}

/** The same with long values shortened, for people to look through. */
export function browse(
  collection: string,
  view: View,
  cursor: string | null,
  signal: AbortSignal,
  bytes: number,
): Promise<Page> {
  return list(collection, view, cursor, signal, pageOf(bytes), PREVIEW);
}

/** Whether a list has the beginning of this field only: `_shortened` names such fields. */
export function isShortened(document: Document, path: string): boolean {
  const { _shortened: named = null } = document;
  const [field = path] = path.split('.');
  return isObject(named) && (Object.hasOwn(named, path) || Object.hasOwn(named, field));
}

export async function countOf(
  collection: string,
  view: View,
  signal?: AbortSignal,
): Promise<number> {
  const wanted = {
    ...body({ ...view, order: undefined, select: ['id'] }),
    limit: 1,
    count: 'exact',
  };
  const page = await exchange<Page>('POST', `${path(collection)}/query`, wanted, {}, signal);
  return page.count ?? 0;
}

/** How long an exact count may take that nobody waits for. */
const COUNT_MS_MAX = 3_000;

export interface Count {
  documents: number;
  isExact: boolean;
}

/** How many documents match; an estimate where it would take long to look at each. */
export async function countSoon(
  collection: string,
  view: View,
  signal: AbortSignal,
): Promise<Count> {
  const counted = { ...view, near: undefined, order: undefined, select: ['id'] };
  const wanted = { ...body(counted), limit: 1 };
  const ask = (more: JsonObject) =>
    exchange<Page>(
      'POST',
      `${path(collection)}/query`,
      { ...wanted, ...more, timeout_ms: COUNT_MS_MAX },
      {},
      signal,
    );
  try {
    const { count = 0 } = await ask({ count: 'exact' });
    return { documents: count, isExact: true };
  } catch (error) {
    if (!(error instanceof ApiError) || error.code !== 'query_too_expensive') throw error;
    const { count = 0 } = await ask({ count: 'estimated' });
    return { documents: count, isExact: false };
  }
}

/** A document; null when it is not there. */
export async function get(
  collection: string,
  id: string,
  asOf?: number,
  signal?: AbortSignal,
): Promise<Document | null> {
  try {
    const from = url(path(collection, id), { as_of: asOf });
    return await exchange<Document>('GET', from, undefined, {}, signal);
  } catch (error) {
    if (error instanceof ApiError && error.code === 'not_found') return null;
    throw error;
  }
}

/** Makes changes to a document that is still at this revision; else it fails with 412. */
export function change(
  collection: string,
  id: string,
  revision: number,
  changes: Change[],
): Promise<Written<Document>> {
  const headers = { ...jsonPatch, ...ifMatch(revision) };
  return write<Document>('PATCH', path(collection, id), patch(changes), headers);
}

export function insert(collection: string, document: Json): Promise<Written<Document>> {
  return write<Document>('POST', path(collection), document);
}

export function remove(collection: string, id: string, revision: number): Promise<Written<Json>> {
  return write('DELETE', path(collection, id), undefined, ifMatch(revision));
}

/** Versions of a document that are kept, newest first; none if there never was one. */
export async function history(
  collection: string,
  id: string,
  cursor: string | null,
  signal: AbortSignal,
): Promise<VersionPage> {
  const wanted = { order: 'desc', limit: VERSIONS, cursor: cursor ?? undefined };
  const from = url(`${path(collection, id)}/_history`, wanted);
  try {
    return await exchange<VersionPage>('GET', from, undefined, {}, signal);
  } catch (error) {
    if (error instanceof ApiError && error.code === 'not_found')
      return { items: [], next_cursor: null };
    throw error;
  }
}

/** A document as it may be written: without the fields of the system. */
export function own(document: JsonObject): JsonObject {
  return Object.fromEntries(Object.entries(document).filter(([field]) => !field.startsWith('_')));
}

/** Puts an earlier version in the place of the present one, or of none. */
export function restore(
  collection: string,
  version: Document,
  current: number | null,
): Promise<Written<Document>> {
  const headers: Record<string, string> =
    current === null ? { 'If-None-Match': '*' } : ifMatch(current);
  return write<Document>('PUT', path(collection, version.id), own(version), headers);
}

export interface Event {
  type: 'insert' | 'update' | 'delete' | 'bookmark' | 'error';
  revision: number;
  id: string;
  document: Document | null;
  previous?: Document | null;
  matches?: boolean;
  code?: string;
}

/**
 * For each document version that an undo brought back, the revision that now holds it. Undoing the
 * edit before it expects that revision.
 */
const restoredAt = new Map<string, number>();

function findCurrentRevision(collection: string, id: string, revision: number): number {
  const later = restoredAt.get(`${collection}/${revision}/${id}`);
  return later !== undefined && later > revision
    ? findCurrentRevision(collection, id, later)
    : revision;
}

/**
 * Takes back all that one revision did to a collection. Documents that have changed since stay as
 * they are, and all with them: the transaction is refused.
 */
export async function undo(collection: string, revision: number): Promise<void> {
  const from = url(`${path(collection)}/_changes`, { since: revision - 1, limit: 1 });
  const text = await patiently(async () => (await send(from)).text());
  const events = text
    .split('\n')
    .filter(Boolean)
    .map((line) => parse(line) as unknown as Event)
    .filter((event) => event.revision === revision && event.type !== 'bookmark');
  const operations = events.map(({ type, id, previous }): JsonObject => {
    const if_revision = findCurrentRevision(collection, id, revision);
    if (type === 'insert') return { op: 'delete', collection, id, if_revision };
    const condition: JsonObject = type === 'delete' ? { if_absent: true } : { if_revision };
    return { op: 'put', collection, id, document: own(previous ?? {}), ...condition };
  });
  for (let start = 0; start < operations.length; start += OPERATIONS_MAX) {
    const part = operations.slice(start, start + OPERATIONS_MAX);
    const written = await write('POST', '/transactions', { operations: part });
    for (const { id, previous } of events.slice(start, start + OPERATIONS_MAX))
      if (previous) restoredAt.set(`${collection}/${previous._revision}/${id}`, written.revision);
  }
}
