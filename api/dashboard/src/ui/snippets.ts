/** A request as code that runs unchanged, with the key in `AERODB_TOKEN`. */
import { isObject, type JsonObject, stringify } from '../api/json';

export interface Call {
  method: string;
  /** Path and query, as they are sent. */
  path: string;
  body?: JsonObject | undefined;
  headers?: Record<string, string>;
  /** The same as a command, where there is one. */
  command?: string | undefined;
}

/** A word of a shell. */
export const quoted = (text: string): string =>
  /^[\w./:=@,-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;

/** Names the cluster, and asks for the key: it is neither on the screen nor in the history. */
export const connect = (address: string): string =>
  [
    `export AERODB_URL=${quoted(address)}`,
    "printf 'Service key: '; stty -echo; read -r AERODB_TOKEN; stty echo; export AERODB_TOKEN",
  ].join('\n');

/** A literal of JavaScript and of Python. Characters beyond ASCII stand as they are. */
const literal = (text: string): string => JSON.stringify(text);

export function curl({ method, path, body, headers = {} }: Call, origin: string): string {
  const parts = [`curl -sS${method === 'GET' ? '' : ` -X ${method}`} ${quoted(origin + path)}`];
  parts.push(`-H "Authorization: Bearer $AERODB_TOKEN"`);
  for (const [name, value] of Object.entries(headers))
    parts.push(`-H ${quoted(`${name}: ${value}`)}`);
  if (body) parts.push(`-H 'Content-Type: application/json'`, `-d ${quoted(stringify(body))}`);
  return parts.join(' \\\n  ');
}

export function javascript({ method, path, body, headers = {} }: Call, origin: string): string {
  const lines = [
    '// Save as query.mjs, then run node query.mjs',
    `const response = await fetch(${literal(origin + path)}, {`,
    `  method: ${literal(method)},`,
    '  headers: {',
    "    Authorization: 'Bearer ' + process.env.AERODB_TOKEN,",
    ...Object.entries(headers).map(([name, value]) => `    ${literal(name)}: ${literal(value)},`),
    ...(body ? ["    'Content-Type': 'application/json',"] : []),
    '  },',
    ...(body ? [`  body: ${literal(stringify(body))},`] : []),
    '});',
    'console.log(await response.text());',
  ];
  return lines.join('\n');
}

export function python({ method, path, body, headers = {} }: Call, origin: string): string {
  const lines = [
    'import os, urllib.request',
    '',
    'request = urllib.request.Request(',
    `    ${literal(origin + path)},`,
    `    method=${literal(method)},`,
    '    headers={',
    `        "Authorization": "Bearer " + os.environ["AERODB_TOKEN"],`,
    ...Object.entries(headers).map(
      ([name, value]) => `        ${literal(name)}: ${literal(value)},`,
    ),
    ...(body ? ['        "Content-Type": "application/json",'] : []),
    '    },',
    ...(body ? [`    data=${literal(stringify(body))}.encode(),`] : []),
    ')',
    'with urllib.request.urlopen(request) as response:',
    '    print(response.read().decode())',
  ];
  return lines.join('\n');
}

/** The command that makes a query of documents. */
export function command(name: 'query' | 'explain', collection: string, query: JsonObject): string {
  const { filter, order, select, limit, as_of, group_by, aggregates } = query;
  const words = [`aerodb ${name} ${quoted(collection)}`];
  const add = (flag: string, value: unknown) =>
    value !== undefined && words.push(`${flag} ${quoted(String(value))}`);
  add('--filter', isObject(filter) ? stringify(filter) : undefined);
  add('--select', Array.isArray(select) ? select.join(',') : undefined);
  add('--order', order);
  add('--group-by', Array.isArray(group_by) ? group_by.join(',') : undefined);
  for (const [as, figure] of Object.entries(isObject(aggregates) ? aggregates : {})) {
    const [[call, field] = []] = Object.entries(isObject(figure) ? figure : {});
    add('--aggregate', field === '*' ? `${as}=${call}` : `${as}=${call}:${field}`);
  }
  add('--limit', limit);
  add('--as-of', as_of);
  return words.join(' \\\n  ');
}

export function queryCall(collection: string, query: JsonObject): Call {
  return {
    method: 'POST',
    path: `/api/${encodeURIComponent(collection)}/query`,
    body: query,
    command: command('query', collection, query),
  };
}
