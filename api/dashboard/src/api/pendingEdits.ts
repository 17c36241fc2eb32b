/**
 * Edits that are on their way to the cluster. Each is kept in the browser until it has an answer, so
 * that it is sent once the cluster is back, by this page or by the next one. Its idempotency key
 * lets it happen once, however often it is sent.
 */
import { BrowserStore } from './browserStore';

/** A write as it is sent. The key of the caller is no part of it. */
export interface EditRequest {
  method: string;
  path: string;
  headers: Record<string, string>;
  body?: string;
}

export interface PendingEdit extends EditRequest {
  /** When it was made, in ms since 1970. */
  at: number;
  /** The page that sends it; none once that page is gone. */
  sender: string;
  /** When that page tried last. */
  tried_at: number;
  /** Attempts that had no answer. */
  tries: number;
  /** Why the cluster does not take it. It then waits for a decision. */
  refused?: string;
  /** Somebody does not want it any more; its page has yet to see that. */
  discarded?: true;
}

export interface NamedEdit extends PendingEdit {
  /** The idempotency key. */
  id: string;
}

const LIMITS = { entries_max: 200, chars_max: 1_000_000 };
const PAUSE_MS = 400;
const PAUSE_MAX_MS = 4_000;
/** After so much silence an edit's page is gone, and another one sends the edit. */
const SENDER_SILENT_MS = 30_000;
/** Nodes remember idempotency keys for a day: an older edit might happen twice. */
export const KEY_REMEMBERED_MS = 23 * 3_600_000;

const TOO_OLD =
  'This edit was queued for more than a day and may already be saved. Check the document before you retry.';

/** Identifies this page among those of the browser. */
const PAGE = Math.random().toString(36).slice(2);

const store = new BrowserStore<PendingEdit>('edit', LIMITS, false);
const listeners = new Set<() => void>();
/** Edits of this page that wait for their next attempt. */
const waking = new Map<string, () => void>();
/** Edits that the storage has no room for: they are lost with the page. */
const unkept = new Set<string>();

/** An edit was discarded before the cluster has answered. */
export class EditDiscarded extends Error {
  constructor() {
    super('The edit was discarded. If the response was lost, it may already be saved.');
  }
}

/** Whether an error tells that the same request may succeed later. */
function passes(error: unknown): boolean {
  return error instanceof Error && 'passes' in error && error.passes === true;
}

/** Does `once` until there is an answer. Errors other than an absent cluster end it. */
export async function sendWhenPossible<T>(
  request: EditRequest,
  once: () => Promise<T>,
  since = Date.now(),
): Promise<T> {
  const id = request.headers['Idempotency-Key'] ?? '';
  let pause = PAUSE_MS;
  for (let tries = 0; ; tries += 1) {
    const edit = { ...request, at: since, sender: PAGE, tried_at: Date.now(), tries };
    keep(id, edit);
    try {
      const answer = await once();
      forget(id);
      return answer;
    } catch (error) {
      if (!passes(error)) {
        forget(id);
        throw error;
      }
    }
    keep(id, { ...edit, tries: tries + 1 });
    await rest(id, pause);
    pause = Math.min(pause * 2, PAUSE_MAX_MS);
    if (store.get(id)?.discarded) {
      forget(id);
      throw new EditDiscarded();
    }
    // A computer may sleep for days between two attempts.
    if (Date.now() - since > KEY_REMEMBERED_MS) {
      forget(id);
      throw new Error(TOO_OLD);
    }
  }
}

function rest(id: string, pause: number): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(end, pause);
    function end() {
      clearTimeout(timer);
      waking.delete(id);
      resolve();
    }
    waking.set(id, end);
  });
}

function keep(id: string, edit: PendingEdit): void {
  // What another tab has discarded stays so until the loop sees it.
  if (!store.get(id)?.discarded) store.put(id, edit) ? unkept.delete(id) : unkept.add(id);
  changed();
}

function forget(id: string): void {
  store.remove(id);
  unkept.delete(id);
  changed();
}

/** Edits that wait for the cluster or for a decision, oldest first. */
export function pendingEdits(): NamedEdit[] {
  return store
    .list()
    .map(({ name, value }) => ({ id: name, ...value }))
    .filter(({ tries, sender, discarded }) => !discarded && (tries > 0 || sender !== PAGE))
    .reverse();
}

export const hasUnkeptEdits = (): boolean => unkept.size > 0;

export function discardEdit({ id, ...edit }: NamedEdit): void {
  if (isSent(edit)) store.put(id, { ...edit, discarded: true });
  else store.remove(id);
  waking.get(id)?.();
  changed();
}

/** Whether a page still sends the edit. */
function isSent({ sender, tried_at, refused }: PendingEdit): boolean {
  const isHeard = sender === PAGE || Date.now() - tried_at < SENDER_SILENT_MS;
  return !refused && sender !== '' && isHeard;
}

/**
 * Sends an edit that its page has left behind, or that was refused before. Returns whether it was
 * saved now; else it says in the list why not.
 */
export async function resumeEdit(
  { id, refused: _, ...edit }: NamedEdit,
  once: (request: EditRequest) => Promise<unknown>,
): Promise<boolean> {
  const { method, path, headers, body } = edit;
  const request = { method, path, headers, ...(body === undefined ? {} : { body }) };
  if (waking.has(id)) {
    waking.get(id)?.();
    return false;
  }
  try {
    await sendWhenPossible(request, () => once(request), edit.at);
    return true;
  } catch (error) {
    if (error instanceof EditDiscarded) return false;
    const refused = error instanceof Error ? error.message : String(error);
    keep(id, { ...edit, sender: '', tried_at: Date.now(), tries: 1, refused });
    return false;
  }
}

/** Edits that no page sends and nothing speaks against: this page takes them over. */
export function abandonedEdits(now = Date.now()): NamedEdit[] {
  const found: NamedEdit[] = [];
  for (const { name: id, value } of store.list()) {
    if (isSent(value) || value.refused) continue;
    if (value.discarded) store.remove(id);
    else if (now - value.at < KEY_REMEMBERED_MS) found.push({ id, ...value });
    else keep(id, { ...value, refused: TOO_OLD });
  }
  return found.reverse();
}

/** Leaves this page's edits to the next page. */
export function releaseEdits(): void {
  for (const { name, value } of store.list())
    if (value.sender === PAGE) store.put(name, { ...value, sender: '' });
}

/** Removes all of the account's edits from this browser. */
export function removeEdits(): void {
  for (const { name } of store.list()) store.remove(name);
  changed();
}

function changed(): void {
  for (const listener of listeners) listener();
}

/** Calls `listener` when the list has changed, in any tab. */
export function onEdits(listener: () => void): () => void {
  listeners.add(listener);
  const stop = store.subscribe('', listener);
  return () => {
    listeners.delete(listener);
    stop();
  };
}
