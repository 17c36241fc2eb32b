/** Requests to the cluster, with the key and with errors as the API describes them. */
import { type Json, parse, stringify } from './json';
import { fetchFromCluster, hasOthers } from './members';
import { type EditRequest, sendWhenPossible } from './pendingEdits';
import type { components } from './schema';
import {
  currentKey,
  endSession,
  isReplaced,
  key,
  requireFactor,
  signedInAgain,
  signInState,
} from './session';

export type Schemas = components['schemas'];

/** What the sign-in itself asks, and all other requests wait for. */
const OF_SIGN_IN =
  /^\/(auth\/v1\/(token|passkeys\/authentication)|admin\/sign-in-codes\/exchange|openapi\.json)/;
/** What the second factor needs before it is shown. */
const OF_FACTOR = /^\/auth\/v1\/(user$|factors)/;
/** Writes that wait for as long as it takes. Collections of the system may hold secrets. */
const WAITING_WRITE = /^\/(api\/(?!_)|transactions$)/;

/** How long other requests are sent again while the cluster has no leader or the node is away. */
const RETRY_MS = 20_000;
const RETRY_PAUSE_MS = 400;

export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    readonly title: string,
    readonly detail: string,
    readonly requestId?: string,
    readonly mistakes: Schemas['Mistake'][] = [],
    /** The error in PostgreSQL's terms, if SQL raised it. */
    readonly sql?: Schemas['Problem']['sql'],
  ) {
    super(detail || title);
  }

  /** Whether the same request may succeed a little later. */
  get passes(): boolean {
    return [0, 429, 502, 503, 504].includes(this.status);
  }

  /** Whether the session has to show a second factor first. */
  get wantsFactor(): boolean {
    return ['second_factor_required', 'insufficient_aal'].includes(this.code);
  }
}

async function problem(response: Response): Promise<ApiError> {
  const text = await response.text().catch(() => '');
  try {
    const said = JSON.parse(text) as Schemas['Problem'];
    const { title, detail, request_id, errors } = said;
    // Client protocols have errors of their own form.
    const other = said as { msg?: string; message?: string; error_code?: string };
    const { msg, message = msg, error_code: code = said.code } = other;
    return new ApiError(
      response.status,
      code,
      title ?? response.statusText,
      detail ?? message ?? text,
      request_id,
      errors ?? [],
      said.sql,
    );
  } catch {
    return new ApiError(response.status, 'unknown', response.statusText, text.slice(0, 500));
  }
}

function noAnswer(): ApiError {
  const detail = hasOthers()
    ? 'Cannot reach any node in the cluster. Check your network connection.'
    : 'Cannot reach the node. Check that it is running and that you are online.';
  return new ApiError(0, 'unreachable', 'No response', detail);
}

/**
 * Sends a request; throws an `ApiError` for every answer but a success. A request that an ended
 * session has refused is sent again once the same account has signed in.
 */
export async function send(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  // The node then does not count a rejected request as an error of an app.
  headers.set('X-Client-Info', 'aerodb-dashboard');
  const isOwn = !headers.has('Authorization') && !OF_SIGN_IN.test(path);
  const again = () => signedInAgain(OF_FACTOR.test(path), init.signal);
  if (isOwn && signInState() === 'ended') await again();
  const secret = headers.has('Authorization') ? null : await currentKey();
  if (secret) headers.set('Authorization', `Bearer ${secret}`);
  let response: Response;
  try {
    response = await fetchFromCluster(path, { ...init, headers });
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw noAnswer();
  }
  if (response.ok) return response;
  const error = await problem(response);
  if (secret && (error.wantsFactor || error.status === 401)) {
    if (await isReplaced(secret)) return send(path, init);
    if (secret === key()) error.wantsFactor ? requireFactor() : endSession();
    if (isOwn && (await again())) return send(path, init);
  }
  throw error;
}

/** Reads what the API describes; numbers as JavaScript has them. */
export async function read<T>(path: string, signal?: AbortSignal): Promise<T> {
  const response = await send(path, signal ? { signal } : {});
  return (await response.json()) as T;
}

function sendJson(
  method: string,
  path: string,
  body: Json | undefined,
  headers: Record<string, string>,
  signal?: AbortSignal,
): Promise<Response> {
  const init: RequestInit = { method, headers };
  if (body !== undefined) {
    init.headers = { 'Content-Type': 'application/json', ...headers };
    init.body = stringify(body);
  }
  if (signal) init.signal = signal;
  return send(path, init);
}

async function exact<T>(response: Response): Promise<T> {
  const text = await response.text();
  return (text ? parse(text) : null) as T;
}

/** Sends JSON and reads JSON, both with exact numbers. */
export async function exchange<T = Json>(
  method: string,
  path: string,
  body?: Json,
  headers: Record<string, string> = {},
  signal?: AbortSignal,
): Promise<T> {
  return exact<T>(await sendJson(method, path, body, headers, signal));
}

export interface Written<T> {
  value: T;
  /** The revision of the write: what `undo` takes back. */
  revision: number;
}

function idempotencyKey(): string {
  // `crypto.randomUUID` is missing where the page came over plain HTTP from another machine.
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** Does something again while the cluster elects a leader or the node is away. */
export async function patiently<T>(work: () => Promise<T>): Promise<T> {
  const end = Date.now() + RETRY_MS;
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof ApiError && error.passes) || Date.now() > end) throw error;
      await new Promise((resolve) => setTimeout(resolve, RETRY_PAUSE_MS));
    }
  }
}

/**
 * A write. It is sent again with the same `Idempotency-Key`, so that it happens once. Edits of
 * documents wait until the cluster answers, also beyond a reload of the page.
 */
export function write<T = Json>(
  method: string,
  path: string,
  body?: Json,
  headers: Record<string, string> = {},
): Promise<Written<T>> {
  const all = { 'Idempotency-Key': idempotencyKey(), ...headers };
  const text = body === undefined ? undefined : stringify(body);
  const request: EditRequest = { method, path, headers: all, ...(text ? { body: text } : {}) };
  const once = async () => {
    const response = await sendEdit(request);
    const revision = Number(response.headers.get('Aerodb-Revision'));
    return { value: await exact<T>(response), revision };
  };
  return WAITING_WRITE.test(path) ? sendWhenPossible(request, once) : patiently(once);
}

/** Sends a write once. */
export function sendEdit({ method, path, headers, body }: EditRequest): Promise<Response> {
  const init: RequestInit = { method, headers };
  if (body !== undefined) {
    init.headers = { 'Content-Type': 'application/json', ...headers };
    init.body = body;
  }
  return send(path, init);
}

/** A path and its parameters; those without a value are left out. */
export function url(path: string, parameters: Record<string, string | number | undefined>): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined && value !== '') search.set(name, String(value));
  }
  const text = search.toString();
  return text ? `${path}?${text}` : path;
}

/** One step of a path. */
export const step = encodeURIComponent;
