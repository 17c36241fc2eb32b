// `fetch`. The host sends each request and checks its address; redirects and decoding are here.

import * as host from 'aerodb:functions/exchanges';
import { variable } from 'aerodb:functions/invocation';
import { type AbortSignal, whenAborted } from './abort.ts';
import { Body, type BodyContent, type ChunkSource, isWhole } from './body.ts';
import { Codec } from './compression.ts';
import {
  abortBody,
  discardBody,
  Exchange,
  prepareBody,
  type ResponseHead,
  writeBody,
} from './exchange.ts';
import { encodeHeaders, type Headers } from './headers.ts';
import { type Bytes, defineGlobal, encodeText, INTERNAL, NO_BYTES } from './idl.ts';
import { parseUrl, Request, readRequest } from './request.ts';
import { NULL_BODY_STATUSES, REDIRECT_STATUSES, Response } from './response.ts';

export const DATABASE_HOST_SUFFIX = '.db.aerodb.internal';
/** The node's own API. No other server may direct a function there. */
const INSIDE = 'aerodb.internal';
const REDIRECTS_MAX = 20;
const ORIGIN_HEADERS = ['apikey', 'authorization', 'cookie', 'proxy-authorization'];
const BODY_HEADERS = [
  'content-encoding',
  'content-language',
  'content-length',
  'content-location',
  'content-type',
];
const CODEC_FORMATS = new Map([
  ['gzip', 'gzip'],
  ['x-gzip', 'gzip'],
  ['deflate', 'deflate'],
  ['br', 'brotli'],
]);

/** One request of a chain of redirects. */
interface OutgoingRequest {
  method: string;
  url: URL;
  headers: Headers;
  body: BodyContent | undefined;
}

/** Sends a request, and writes its body in the background. */
export function sendRequest(
  method: string,
  url: string,
  lines: string,
  body: BodyContent | undefined,
): Exchange {
  const exchange = new Exchange();
  const { headers, content, source } = prepareBody(lines, body);
  host.send(exchange.id, method, url, headers, content, source !== undefined);
  if (source) writeBody(exchange.id, source).catch((error) => exchange.fail(error));
  return exchange;
}

/** The first value of a header in the host's lines. */
export function findHeader(lines: string, name: string): string | undefined {
  const start = `\n${lines}`.indexOf(`\n${name}:`);
  if (start < 0) return undefined;
  const end = lines.indexOf('\n', start);
  return lines.slice(start + name.length + 1, end < 0 ? undefined : end);
}

/** Decodes percent escapes into a string with one character for each byte. */
const decodePercents = (text: string): string =>
  text.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );

function fetchData(url: string, method: string): Response {
  const comma = url.indexOf(',');
  if (comma < 0) throw new TypeError('a data URL must contain a comma');
  const declared = url.slice('data:'.length, comma).trim();
  const type = declared.replace(/; *base64$/i, '');
  const text = decodePercents(url.slice(comma + 1));
  let bytes: Bytes;
  try {
    bytes = Uint8Array.fromBase64(type === declared ? btoa(text) : text);
  } catch {
    throw new TypeError('the data URL has invalid base64');
  }
  const fullType = type.startsWith(';') ? `text/plain${type}` : type;
  const headers = `content-type:${fullType.includes('/') ? fullType : 'text/plain;charset=US-ASCII'}`;
  const body = method === 'HEAD' ? null : new Body(bytes);
  return new Response(INTERNAL, {
    status: 200,
    statusText: 'OK',
    headers,
    body,
    type: 'basic',
    url,
  });
}

function decompress(source: Exchange, format: string): ChunkSource {
  let codec: Codec | undefined;
  let outputs: Iterator<Bytes, void> | undefined;
  let hasEnded = false;
  return {
    async read() {
      for (;;) {
        const next = outputs?.next();
        if (next && !next.done) return next.value;
        if (hasEnded) return null;
        const chunk = await source.read();
        hasEnded = chunk === null;
        // An empty body is not valid compressed data, but servers label it so.
        if (chunk) codec ??= new Codec(format, undefined);
        outputs = chunk ? codec?.push(chunk) : codec?.drain(true);
      }
    },
    cancel() {
      codec?.close();
      source.cancel();
    },
  };
}

function createResponse(
  exchange: Exchange,
  head: ResponseHead,
  method: string,
  url: string,
  isRedirected: boolean,
): Response {
  let { headers } = head;
  let body: Body | null = null;
  if (method === 'HEAD' || NULL_BODY_STATUSES.includes(head.status)) {
    exchange.cancel();
  } else if (findHeader(headers, 'content-length') === '0') {
    exchange.cancel();
    body = new Body(NO_BYTES);
  } else {
    const format = CODEC_FORMATS.get(findHeader(headers, 'content-encoding')?.toLowerCase() ?? '');
    // As in Deno, so that a function can pass the response on.
    if (format)
      headers = headers
        .split('\n')
        .filter((line) => !/^content-(?:encoding|length):/.test(line))
        .join('\n');
    body = new Body(format ? decompress(exchange, format) : exchange);
  }
  return new Response(INTERNAL, {
    status: head.status,
    statusText: head.reason,
    headers,
    body,
    type: 'basic',
    url,
    isRedirected,
  });
}

/** Changes `request` into the one that follows a redirect. */
function followRedirect(request: OutgoingRequest, status: number, location: string): void {
  const from = request.url;
  // The header has one character for each byte of UTF-8.
  const escaped = location.replace(
    /[\x80-\xff]/g,
    (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`,
  );
  const to = parseUrl(escaped, from.href);
  const isSafe = (): boolean => request.method === 'GET' || request.method === 'HEAD';
  if (status === 303 ? !isSafe() : status < 303 && request.method === 'POST') {
    request.method = 'GET';
    request.body = undefined;
    for (const name of BODY_HEADERS) request.headers.delete(name);
  } else if (request.body !== undefined && !isWhole(request.body)) {
    throw new TypeError('a stream cannot be sent a second time, as the redirect asks');
  }
  // A link may lead to a file of the cluster, but another server must not cause a write there.
  const ownOrigin = URL.parse(variable('SUPABASE_URL') ?? '')?.origin;
  const entersApi = to.origin === ownOrigin && from.origin !== ownOrigin && !isSafe();
  if (entersApi || (to.hostname === INSIDE && from.hostname !== INSIDE)) {
    throw new TypeError("a redirect to the node's own API is not followed");
  }
  if (from.origin !== to.origin) for (const name of ORIGIN_HEADERS) request.headers.delete(name);
  request.url = to;
}

/** Removes the fragment and the credentials from the URL, and returns it. */
function finishUrl({ url, headers }: OutgoingRequest): string {
  if (url.protocol !== 'https:' && url.protocol !== 'http:')
    throw new TypeError(`the URL scheme "${url.protocol}" is not supported`);
  if (url.hostname.endsWith(DATABASE_HOST_SUFFIX))
    throw new TypeError('SUPABASE_DB_URL needs a PostgreSQL driver');
  if (url.username || url.password) {
    const credentials = btoa(decodePercents(`${url.username}:${url.password}`));
    if (!headers.has('authorization')) headers.set('authorization', `Basic ${credentials}`);
    url.username = '';
    url.password = '';
  }
  return url.href.split('#')[0];
}

function abortWith(
  signal: AbortSignal | undefined,
  exchange: Exchange,
  body: BodyContent | undefined,
): void {
  if (!signal) return;
  whenAborted(signal, () => {
    exchange.fail(signal.reason);
    // This comes first, because cancelling ends the source as if it were complete.
    abortBody(exchange.id);
    if (body !== undefined && !isWhole(body)) discardBody(body, signal.reason);
  });
}

async function fetch(input: unknown, options: object | undefined = undefined): Promise<Response> {
  const created = new Request(input, options);
  const { method, url, body, redirect, findSignal } = readRequest(created);
  if (Reflect.get(created, 'integrity')) {
    throw new TypeError(
      'the integrity option of fetch is not supported: compare a digest of the body instead',
    );
  }
  const signal = findSignal?.();
  const content = body?.take();
  if (signal?.aborted && content !== undefined && !isWhole(content))
    discardBody(content, signal.reason);
  signal?.throwIfAborted();
  if (url.startsWith('data:')) return fetchData(url.split('#')[0], method);
  const request = {
    method,
    url: new URL(url),
    headers: created.headers,
    body: typeof content === 'string' ? encodeText(content) : content,
  };
  for (let followed = 0; ; followed += 1) {
    const target = finishUrl(request);
    const exchange = sendRequest(
      request.method,
      target,
      encodeHeaders(request.headers),
      request.body,
    );
    abortWith(signal, exchange, request.body);
    const head = await exchange.receiveHead();
    signal?.throwIfAborted();
    const isRedirect = redirect !== 'manual' && REDIRECT_STATUSES.includes(head.status);
    const location = isRedirect ? findHeader(head.headers, 'location') : undefined;
    if (!isRedirect || (location === undefined && redirect === 'follow')) {
      return createResponse(exchange, head, request.method, target, followed > 0);
    }
    exchange.cancel();
    if (location === undefined || redirect === 'error')
      throw new TypeError(`${target} answered with a redirect`);
    if (followed === REDIRECTS_MAX)
      throw new TypeError(`more than ${REDIRECTS_MAX} redirects from ${target}`);
    followRedirect(request, head.status, location);
  }
}

defineGlobal('fetch', fetch);
