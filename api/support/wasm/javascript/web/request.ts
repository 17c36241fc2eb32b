// `Request`.

import { AbortSignal } from './abort.ts';
import { Body, defineBodyMembers, extractBody } from './body.ts';
import { cloneHeaders, decodeHeaders, Headers, TOKEN } from './headers.ts';
import { defineInterfaces, INTERNAL, toDictionary, toEnum } from './idl.ts';

const NORMALIZED_METHODS = ['DELETE', 'GET', 'HEAD', 'OPTIONS', 'PATCH', 'POST', 'PUT'];
const FORBIDDEN_METHODS = ['CONNECT', 'TRACE', 'TRACK'];
const REDIRECT_MODES = ['follow', 'error', 'manual'] as const;
/** Options that only browsers follow. A request reports them, with these defaults. */
const BROWSER_OPTIONS = {
  cache: 'default',
  credentials: 'same-origin',
  destination: '',
  duplex: 'half',
  integrity: '',
  keepalive: false,
  mode: 'cors',
  referrer: 'about:client',
  referrerPolicy: '',
};

type RequestOptions = Record<string, unknown>;

export interface RequestState {
  method: string;
  url: string;
  /** The host's lines, until a function asks for the headers. */
  headers: Headers | string;
  body: Body | null;
  redirect: (typeof REDIRECT_MODES)[number];
  /** Returns the signal that aborts the request, which may not exist before. */
  findSignal?: () => AbortSignal;
  /** The options of this request and of those that it was copied from, the latest first. */
  options?: RequestOptions[];
}

export let readRequest: (request: Request) => RequestState;

function toMethod(given: unknown): string {
  const method = `${given}`;
  const upper = method.toUpperCase();
  if (NORMALIZED_METHODS.includes(upper)) return upper;
  if (!TOKEN.test(method) || FORBIDDEN_METHODS.includes(upper))
    throw new TypeError(`Invalid method: "${method}"`);
  return method;
}

export function parseUrl(text: string, base: string | undefined = undefined): URL {
  try {
    return new URL(text, base);
  } catch {
    throw new TypeError(`Invalid URL: '${text}'`);
  }
}

function toSignalSource(signal: unknown): RequestState['findSignal'] {
  if (signal === null) return undefined;
  if (signal instanceof AbortSignal) return () => signal;
  throw new TypeError('the signal option must be an AbortSignal');
}

function createState(input: unknown, options: RequestOptions): RequestState {
  const source = input instanceof Request ? input : undefined;
  const base = source && readRequest(source);
  const url = base ? base.url : parseUrl(`${input}`).href;
  const { body, headers, method, redirect, signal } = options;
  const state = {
    method: method === undefined ? (base?.method ?? 'GET') : toMethod(method),
    url,
    headers: new Headers(headers === undefined ? source?.headers : headers),
    body: null as Body | null,
    redirect:
      redirect === undefined
        ? (base?.redirect ?? 'follow')
        : toEnum('redirect', redirect, REDIRECT_MODES),
    findSignal: signal === undefined ? base?.findSignal : toSignalSource(signal),
    options: base?.options ? [options].concat(base.options) : [options],
  };
  const hasOwnBody = body !== undefined && body !== null;
  if ((hasOwnBody || base?.body) && (state.method === 'GET' || state.method === 'HEAD')) {
    throw new TypeError('Request with GET/HEAD method cannot have body.');
  }
  if (hasOwnBody) {
    const extracted = extractBody(body);
    state.body = extracted.body;
    if (extracted.type && !state.headers.has('content-type'))
      state.headers.set('content-type', extracted.type);
  } else if (base?.body) {
    state.body = new Body(base.body.take());
  }
  return state;
}

export class Request {
  #state: RequestState;
  #signal: AbortSignal | undefined;

  static {
    readRequest = (request) => request.#state;
    defineBodyMembers(Request, (request) => request.#state.body);
    for (const [name, usual] of Object.entries(BROWSER_OPTIONS)) {
      Object.defineProperty(Request.prototype, name, {
        configurable: true,
        get(this: Request): unknown {
          return (
            this.#state.options?.find((options) => options[name] !== undefined)?.[name] ?? usual
          );
        },
      });
    }
  }

  constructor(input: unknown, options: object | undefined = undefined) {
    this.#state =
      input === INTERNAL
        ? (options as RequestState)
        : createState(input, toDictionary(options as RequestOptions | undefined));
  }

  get method(): string {
    return this.#state.method;
  }
  get url(): string {
    return this.#state.url;
  }
  get headers(): Headers {
    const state = this.#state;
    if (typeof state.headers === 'string') state.headers = decodeHeaders(state.headers, false);
    return state.headers;
  }
  get redirect(): string {
    return this.#state.redirect;
  }
  get signal(): AbortSignal {
    const source = this.#state.findSignal;
    this.#signal ??= AbortSignal.any(source ? [source()] : []);
    return this.#signal;
  }
  clone(): Request {
    const body = this.#state.body?.clone() ?? null;
    return new Request(INTERNAL, { ...this.#state, headers: cloneHeaders(this.headers), body });
  }
}

defineInterfaces({ Request });
