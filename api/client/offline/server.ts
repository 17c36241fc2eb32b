// Requests to `/offline/v1` of any node.
import type { Fields, StoredDocument } from './merge';
import type { RangeChecksum, Version } from './ranges';

export interface PullAnswer {
  documents: StoredDocument[];
  removed: string[];
  revision: number;
  access: string;
  more: boolean;
  compare: boolean;
  now_ms: number;
}

export interface CompareAnswer {
  ranges: { after: string | null; to: string | null; documents: Version[] }[];
  reached: string | null;
  revision: number;
  access: string;
}

/** Why the server refused something (RFC 9457). */
export interface Reason {
  code: string;
  detail: string;
  status: number;
  errors?: { path: string; message: string }[];
}

export interface PushResult {
  key: string;
  revision?: number;
  /** Where the server numbers new documents: their ids, by those that they had here. */
  ids?: Record<string, string>;
  refused?: Reason;
}

export interface PushAnswer {
  results: PushResult[];
  accepted: string | null;
}

export interface WireChange {
  key: string;
  operations: Fields[];
}

/** Of an error that no node has written. */
export const UNKNOWN_CODE = 'unknown';

/** A write references a missing document, or deletes one that is still referenced. */
export const REFERENCE_VIOLATION = 'reference_violation';

/** The server answered with an error. */
export class ServerError extends Error {
  constructor(readonly reason: Reason) {
    super(reason.detail);
  }
}

/** No node could be asked, or what answered is none. */
export class UnreachableError extends Error {}

/** How long nothing may come of an answer, milliseconds. A long one may take minutes. */
const SILENCE_MS = 30_000;
/** Characters that slow networks send in a millisecond. */
const SENT_CHARS_PER_MS = 10;

export interface Server {
  pull(body: Fields): Promise<PullAnswer>;
  compare(body: { after: string | null; ranges: RangeChecksum[] }): Promise<CompareAnswer>;
  push(body: {
    client: string;
    accepted: string | null;
    changes: WireChange[];
  }): Promise<PushAnswer>;
}

/** The server's part for the copy that `user` has of `collection`. */
export function server(
  { url, fetch }: { url: string; fetch: typeof globalThis.fetch },
  collection: string,
  { user, filter }: { user: string | null; filter?: Fields },
): Server {
  const ask = async (action: string, body: object, more: Fields = {}) => {
    const path = `${url}/offline/v1/${encodeURIComponent(collection)}/${action}`;
    const sent = JSON.stringify({ ...body, ...more, user });
    const { status, text } = await answered(fetch, path, sent);
    if (status !== 200) throw new ServerError(reason(status, text));
    try {
      return JSON.parse(text);
    } catch {
      throw new UnreachableError('the response is not from AeroDB; check for a captive portal');
    }
  };
  return {
    pull: (body) => ask('pull', body, { filter }),
    compare: (body) => ask('compare', body, { filter }),
    push: (body) => ask('push', body),
  };
}

/** Sends a request, and reads its answer for as long as something comes. */
async function answered(
  fetch: typeof globalThis.fetch,
  url: string,
  body: string,
): Promise<{ status: number; text: string }> {
  const silence = new AbortController();
  const end = () => silence.abort(new Error('the request timed out'));
  let timer = setTimeout(end, SILENCE_MS + body.length / SENT_CHARS_PER_MS);
  try {
    const headers = { 'Content-Type': 'application/json' };
    const answer = await fetch(url, { method: 'POST', headers, body, signal: silence.signal });
    if (!answer.body) return { status: answer.status, text: await answer.text() };
    const reader = answer.body.getReader();
    const decoder = new TextDecoder();
    let text = '';
    for (let part = await reader.read(); part.value; part = await reader.read()) {
      clearTimeout(timer);
      timer = setTimeout(end, SILENCE_MS);
      text += decoder.decode(part.value, { stream: true });
    }
    return { status: answer.status, text: text + decoder.decode() };
  } catch (error) {
    throw new UnreachableError(error instanceof Error ? error.message : String(error));
  } finally {
    clearTimeout(timer);
  }
}

/** A proxy may answer with something else than JSON. */
function reason(status: number, text: string): Reason {
  try {
    const { code, detail, errors } = JSON.parse(text) as Partial<Reason>;
    if (code && detail) return { status, code, detail, errors };
  } catch {}
  return { status, code: UNKNOWN_CODE, detail: `the server returned status ${status}` };
}
