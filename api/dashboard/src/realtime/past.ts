/** Changes of documents that have happened, read backwards from the feed. */
import { type Json, type JsonObject, parse } from '../api/json';
import { ApiError, send, step, url } from '../api/request';
import type { Event } from '../documents/store';

/** Changes that are shown together. */
const WANTED = 50;
/** Revisions that are looked at first. Other collections have most of them. */
const WINDOW = 200;
const GROWTH = 8;
const PAGE = 1_000;

export interface PastChanges {
  /** The newest first. */
  items: Event[];
  /** Where older ones begin; null if none are kept. */
  before: number | null;
}

/** Reads a page of the feed after a revision. */
export type ReadFeed = (since: number) => Promise<Event[]>;

/** The first revision that the feed still has, if an error tells. */
const oldestOf = (error: unknown): number | undefined =>
  error instanceof ApiError && error.status === 410
    ? Number(/before (\d+)/.exec(error.detail)?.[1] ?? Number.NaN) || undefined
    : undefined;

/** The changes after `since` and before `before`: the last of them, and whether there are more. */
async function between(read: ReadFeed, since: number, before: number): Promise<Event[]> {
  let found: Event[] = [];
  for (let from = since; ;) {
    const page = await read(from);
    const changes = page.filter(({ type }) => type !== 'bookmark' && type !== 'error');
    found = [...found, ...changes.filter(({ revision }) => revision < before)].slice(-2 * PAGE);
    const end = page.at(-1) as (Event & { more?: boolean }) | undefined;
    if (end?.type !== 'bookmark' || !end.more || end.revision >= before) return found;
    from = end.revision;
  }
}

/** The newest changes before a revision. Looks further back until there are enough. */
export async function changesBefore(before: number, read: ReadFeed): Promise<PastChanges> {
  let oldest = 0;
  for (let width = WINDOW; ; width *= GROWTH) {
    const since = Math.max(oldest, before - 1 - width);
    try {
      const found = await between(read, since, before);
      if (found.length < WANTED && since > oldest) continue;
      // A revision is never split.
      const first = found.at(-WANTED)?.revision ?? 0;
      const items = found.filter(({ revision }) => revision >= first).reverse();
      return { items, before: first > 0 || since > oldest ? first : null };
    } catch (error) {
      const kept = oldestOf(error);
      if (kept === undefined || kept <= oldest || kept >= before) throw error;
      oldest = kept;
    }
  }
}

/** Reads the feed of a collection. A filter holds before or after the change. */
export const feedOf =
  (collection: string, filter: string, signal: AbortSignal): ReadFeed =>
  async (since) => {
    const path = `/api/${step(collection)}/_changes`;
    const response = await send(url(path, { since, limit: PAGE, filter }), { signal });
    const lines = (await response.text()).split('\n').filter(Boolean);
    return lines.map((line) => parse(line) as Json as JsonObject as unknown as Event);
  };
