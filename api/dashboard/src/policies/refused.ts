/** A request that was refused, as text, and what has to be tried to learn why. */
import { isObject, type Json, type JsonObject, parse, stringify } from '../api/json';
import type { Operation } from './policies';

export interface Refused {
  collection: string;
  /** The id of a user, or `anon`. */
  caller: string;
  operation: Operation;
  /** The id of a document, a filter, or the new document. */
  subject: string;
  /** Of an update: the changed fields. */
  change: string;
}

interface Request {
  method: string;
  address: string;
  body: string;
  token: string;
}

const ESCAPES: Record<string, string> = { n: '\n', r: '\r', t: '\t' };

/** The words of a shell command. */
function words(command: string): string[] {
  const parts =
    /\\\n|\s+|\$'((?:[^'\\]|\\.)*)'|'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)|([^\s'"\\$]+|\$)/gs;
  const all: string[] = [];
  let word: string | undefined;
  for (const [, ansi, plain, quoted, escaped, bare] of command.matchAll(parts)) {
    const piece =
      ansi?.replace(/\\(?:u([\da-f]{4})|(.))/gis, (_, code?: string, one = '') =>
        code ? String.fromCharCode(Number.parseInt(code, 16)) : (ESCAPES[one] ?? one),
      ) ??
      plain ??
      quoted?.replace(/\\(["\\$`])/g, '$1') ??
      escaped ??
      bare;
    if (piece !== undefined) word = (word ?? '') + piece;
    else if (word !== undefined) {
      all.push(word);
      word = undefined;
    }
  }
  return word === undefined ? all : [...all, word];
}

/** Options of curl that have a value and do not matter here. */
const SKIPPED = /^(-[AbceFmoru]|--(cookie|user-agent|referer|output|user|max-time|form|range))$/;

function fromCurl(command: string): Request {
  const request = { method: '', address: '', body: '', token: '' };
  const all = words(command).slice(1).values();
  const next = () => all.next().value ?? '';
  for (const word of all) {
    if (word === '-X' || word === '--request') request.method = next();
    else if (/^(-d|--data(-raw|-binary)?|--json)$/.test(word)) request.body = next();
    else if (word === '-H' || word === '--header') {
      const [, token] = /^authorization: *bearer +(\S+)/i.exec(next()) ?? [];
      request.token = token ?? request.token;
    } else if (word === '--url') request.address = next();
    else if (SKIPPED.test(word)) next();
    else if (!word.startsWith('-')) request.address = word;
  }
  request.method ||= request.body ? 'POST' : 'GET';
  return request;
}

/** Whose token it is. Keys of web pages are anonymous. */
function callerOf(token: string): string {
  const [, claims] = token.split('.');
  if (!claims) return 'anon';
  const bytes = Uint8Array.from(atob(claims.replaceAll('-', '+').replaceAll('_', '/')), (one) =>
    one.charCodeAt(0),
  );
  const read = parse(new TextDecoder().decode(bytes));
  return isObject(read) && typeof read.sub === 'string' ? read.sub : 'anon';
}

const OPERATORS: Record<string, string> = {
  eq: '$eq',
  neq: '$ne',
  gt: '$gt',
  gte: '$gte',
  lt: '$lt',
  lte: '$lte',
};

/** Parameters that are no filters. */
const OTHERS = /^(select|order|limit|offset|columns|on_conflict|apikey)$/;

/** The filters of a request to `/rest/v1`; those that compare one value. */
function fromParameters(parameters: URLSearchParams): JsonObject {
  const filter: JsonObject = {};
  for (const [field, text] of parameters) {
    if (OTHERS.test(field)) continue;
    const [, operator = '', value = ''] = /^(\w+)\.(.*)$/s.exec(text) ?? [];
    const native = OPERATORS[operator];
    if (!native)
      throw new Error(
        `The filter ${field}=${text} is not supported here. Specify the document instead.`,
      );
    const literal = field !== 'id' && /^(true|false|null|-?\d+(\.\d+)?)$/.test(value);
    filter[field] = { [native]: literal ? parse(value) : value };
  }
  return filter;
}

const METHODS: Record<string, Operation> = {
  GET: 'select',
  HEAD: 'select',
  POST: 'insert',
  PUT: 'update',
  PATCH: 'update',
  DELETE: 'delete',
};

/** What a filter selects, as shortly as possible. */
function subjectOf(filter: Json | undefined): string {
  if (!isObject(filter)) return '';
  const { id, ...others } = filter;
  if (isObject(id) && typeof id.$eq === 'string' && Object.keys(others).length === 0) return id.$eq;
  return stringify(filter);
}

/**
 * Reads a request: a curl command, as the developer tools of browsers copy it, or its method, its
 * path and its body.
 */
export function readRequest(text: string): Refused {
  const [, method = '', address = '', rest = ''] =
    /^(GET|HEAD|POST|PUT|PATCH|DELETE)\s+(\S+)\s*(.*)$/s.exec(text.trim()) ?? [];
  const plain = { method, address, body: rest, token: '' };
  const request = /^curl\s/.test(text.trim()) ? fromCurl(text.trim()) : plain;
  const { pathname, searchParams } = new URL(request.address || '/', 'http://node');
  const [, form, collection, id] = (
    /^\/(api|rest\/v1)\/([^/]+)(?:\/([^/]+))?$/.exec(pathname) ?? []
  ).map((part) => part && decodeURIComponent(part));
  if (!form || !collection)
    throw new Error('Not a document request: the path must start with /api/ or /rest/v1/.');
  const caller = callerOf(request.token);
  const body = request.body ? parse(request.body) : null;
  const asked = { collection, caller, change: '' };
  if (id === 'query')
    return { ...asked, operation: 'select', subject: subjectOf(isObject(body) ? body.filter : {}) };
  const operation = METHODS[request.method.toUpperCase()] ?? 'select';
  if (operation === 'insert') {
    const [first] = Array.isArray(body) ? body : [body];
    return { ...asked, operation, subject: stringify(first ?? {}) };
  }
  const given = searchParams.get('filter');
  const filter = form === 'api' ? parse(given || '{}') : fromParameters(searchParams);
  const change = operation === 'update' && isObject(body) ? stringify(body) : '';
  return { ...asked, operation, subject: id ?? subjectOf(filter), change };
}
