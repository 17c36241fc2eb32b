// `Response`.

import { Body, defineBodyMembers, type ExtractedBody, extractBody } from './body.ts';
import { cloneHeaders, decodeHeaders, Headers } from './headers.ts';
import { defineInterfaces, INTERNAL, toDictionary } from './idl.ts';
import { parseUrl } from './request.ts';

export const NULL_BODY_STATUSES = [101, 103, 204, 205, 304];
export const REDIRECT_STATUSES = [301, 302, 303, 307, 308];

interface ResponseOptions {
  headers?: unknown;
  status?: number;
  statusText?: string;
}

export interface ResponseState {
  status: number;
  statusText: string;
  /** Lines as the host has them, until a function asks for the headers. */
  headers: Headers | string;
  body: Body | null;
  type: 'default' | 'basic' | 'error';
  url?: string;
  isRedirected?: boolean;
}

export let readResponse: (response: Response) => ResponseState;

function createState(
  extracted: ExtractedBody | undefined,
  options: ResponseOptions | undefined,
): ResponseState {
  const type = extracted?.type;
  const body = extracted ? extracted.body : null;
  const state: ResponseState = {
    status: 200,
    statusText: '',
    headers: type ? `content-type:${type}` : '',
    body,
    type: 'default',
  };
  if (options === undefined) return state;
  const { headers, status = 200, statusText = '' } = toDictionary(options);
  state.status = status & 0xffff;
  if ((state.status < 200 || state.status > 599) && state.status !== 101) {
    throw new RangeError(
      `The status provided (${status}) is not equal to 101 and outside the range [200, 599]`,
    );
  }
  state.statusText = `${statusText}`;
  if (state.statusText && /[^\t -~\x80-\xff]/.test(state.statusText))
    throw new TypeError('Invalid status text');
  if (body && NULL_BODY_STATUSES.includes(state.status))
    throw new TypeError('Response with null body status cannot have body');
  if (headers !== undefined) {
    state.headers = new Headers(headers);
    if (type && !state.headers.has('content-type')) state.headers.append('content-type', type);
  }
  return state;
}

export class Response {
  #state: ResponseState;

  static {
    readResponse = (response) => response.#state;
    defineBodyMembers(Response, (response) => response.#state.body);
  }

  constructor(
    body: unknown = null,
    options: ResponseOptions | ResponseState | undefined = undefined,
  ) {
    if (body === INTERNAL) this.#state = options as ResponseState;
    else this.#state = createState(body === null ? undefined : extractBody(body), options);
  }

  static error(): Response {
    return new Response(INTERNAL, {
      status: 0,
      statusText: '',
      headers: '',
      body: null,
      type: 'error',
    });
  }

  static redirect(url: string, status = 302): Response {
    const headers = decodeHeaders(`location:${parseUrl(`${url}`).href}`, true);
    if (!REDIRECT_STATUSES.includes(Number(status)))
      throw new RangeError(`Invalid redirect status code: ${status}`);
    return new Response(INTERNAL, {
      status: Number(status),
      statusText: '',
      headers,
      body: null,
      type: 'default',
    });
  }

  static json(data: unknown, options: ResponseOptions | undefined = undefined): Response {
    const text = JSON.stringify(data);
    if (text === undefined) throw new TypeError('Value is not JSON serializable.');
    return new Response(
      INTERNAL,
      createState({ body: new Body(text), type: 'application/json' }, options),
    );
  }

  get type(): string {
    return this.#state.type;
  }
  get url(): string {
    return this.#state.url ?? '';
  }
  get redirected(): boolean {
    return this.#state.isRedirected ?? false;
  }
  get status(): number {
    return this.#state.status;
  }
  get ok(): boolean {
    return this.#state.status >= 200 && this.#state.status < 300;
  }
  get statusText(): string {
    return this.#state.statusText;
  }
  get headers(): Headers {
    const state = this.#state;
    if (typeof state.headers === 'string')
      state.headers = decodeHeaders(state.headers, state.type !== 'default');
    return state.headers;
  }
  clone(): Response {
    const body = this.#state.body?.clone() ?? null;
    return new Response(INTERNAL, { ...this.#state, headers: cloneHeaders(this.headers), body });
  }
}

defineInterfaces({ Response });
