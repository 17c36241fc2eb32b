/** Writes and exports of many documents: of marked ones, or of all that match a filter. */
import type { JsonObject } from '../api/json';
import { send, step, url, write } from '../api/request';
import { findFileForm } from '../collections/upload';
import { saveFile } from '../ui/saveFile';
import { text as textOf } from './filter';
import { undo } from './store';

/** Which documents: those with these ids, or as many as matched the filter when they were counted. */
export type Target = { ids: string[] } | { filter: string; matched: number };

export type FileType = 'text/csv' | 'application/x-ndjson';

/** Documents that are written at one revision; more go in parts of this size. */
export const PART = 2_000;
/** A filter is in the address of a request: ids for one have at most so many bytes there. */
const IDS_BYTES_MAX = 24_000;
/** Values that `$in` takes. */
const IDS_MAX = 1_000;
/** Parts that can be taken back: each is read from the history and written again. */
const UNDONE_PARTS_MAX = 100;

interface Affected {
  matched: number;
  modified: number;
  next_cursor?: string | null;
}

export interface Outcome {
  documents: number;
  /** The revisions of the parts. */
  revisions: number[];
}

/** Ids in parts whose filters fit an address. */
export function idParts(ids: string[]): string[][] {
  const parts: string[][] = [];
  let bytes = 0;
  for (const id of ids) {
    const size = encodeURIComponent(`"${id}",`).length;
    const last = parts.at(-1);
    if (last && last.length < IDS_MAX && bytes + size <= IDS_BYTES_MAX) {
      last.push(id);
      bytes += size;
    } else {
      parts.push([id]);
      bytes = size;
    }
  }
  return parts;
}

const ofIds = (ids: string[]) => textOf({ id: { $in: ids } });

/**
 * Changes or, without `update`, deletes documents, part by part. What was written before a failure
 * stays: `onPart` has heard of it.
 */
export async function writeAll(
  collection: string,
  target: Target,
  update: JsonObject | undefined,
  onPart: (outcome: Outcome) => void,
): Promise<Outcome> {
  const outcome: Outcome = { documents: 0, revisions: [] };
  // `write` gives each part an idempotency key of its own.
  async function part(parameters: Record<string, string | number | undefined>) {
    const path = url(`/api/${step(collection)}`, parameters);
    const { value, revision } = await write<Affected>(update ? 'PATCH' : 'DELETE', path, update);
    outcome.documents += value.modified;
    if (value.modified > 0) outcome.revisions.push(revision);
    onPart({ ...outcome });
    return value.next_cursor ?? undefined;
  }

  if ('ids' in target) {
    for (const ids of idParts(target.ids)) await part({ filter: ofIds(ids) });
    return outcome;
  }
  const { matched } = target;
  const filter = target.filter || '{}';
  if (matched <= PART) {
    await part({ filter, max_affected: matched });
    return outcome;
  }
  let cursor: string | undefined;
  do cursor = await part({ filter, limit: PART, cursor });
  while (cursor);
  return outcome;
}

/** What takes the parts back, the last one first; nothing if they are too many. */
export function undoing(collection: string, { revisions }: Outcome) {
  if (revisions.length === 0 || revisions.length > UNDONE_PARTS_MAX) return undefined;
  return async () => {
    for (const revision of revisions.toReversed()) await undo(collection, revision);
  };
}

/** Saves marked documents as a file. */
export async function exportMarked(collection: string, ids: string[], type: FileType) {
  const form = await findFileForm(collection);
  const texts: string[] = [];
  for (const part of idParts(ids)) {
    const from = url(`/api/${step(collection)}`, { filter: ofIds(part), form });
    texts.push(await (await send(from, { headers: { Accept: type } })).text());
  }
  const name = `${collection}.${type === 'text/csv' ? 'csv' : 'jsonl'}`;
  saveFile(name, new Blob([type === 'text/csv' ? oneTable(texts) : texts.join('')], { type }));
}

/** Parts of a table as one. They can only be joined if they have the same columns. */
export function oneTable(parts: string[]): string {
  const [first = '', ...more] = parts;
  const head = /^.*\r?\n/.exec(first)?.[0] ?? '';
  if (more.some((part) => !part.startsWith(head)))
    throw new Error('These documents have different fields. Export them as JSON Lines instead.');
  return first + more.map((part) => part.slice(head.length)).join('');
}
