/** What apps do with a collection, as code in three languages. */
import { type Json, type JsonObject, stringify } from '../api/json';
import { quoted } from '../ui/snippets';

export const LANGUAGES = ['JavaScript', 'Python', 'curl'] as const;
export type Language = (typeof LANGUAGES)[number];

export interface Example {
  title: string;
  about?: string;
  code: Record<Language, string>;
}

/** A part of an address in double quotes, where a shell takes `!` for its history. */
const inAddress = (text: string): string => encodeURIComponent(text).replaceAll('!', '%21');

/** A literal of JavaScript. */
const js = (value: Json): string => stringify(value);

/** A literal of Python: JSON, but for three words. */
function py(value: Json): string {
  if (value === null) return 'None';
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  if (Array.isArray(value)) return `[${value.map(py).join(', ')}]`;
  if (typeof value === 'object' && Object.getPrototypeOf(value) === Object.prototype) {
    const members = Object.entries(value as JsonObject);
    return `{${members.map(([name, one]) => `${js(name)}: ${py(one)}`).join(', ')}}`;
  }
  return stringify(value);
}

const NAME = 'AERODB_KEY';

/** How a program begins. */
export function setup(origin: string, clientCode: string): Record<Language, string> {
  return {
    JavaScript: clientCode,
    Python: [
      '# pip install supabase',
      'import os',
      'from supabase import create_client',
      '',
      `app = create_client(${js(origin)}, os.environ["${NAME}"])`,
    ].join('\n'),
    curl: `export ${NAME}=…     # a publishable or scoped key\nURL=${origin}/rest/v1`,
  };
}

/** Fields that stand in examples: those of a document, or some that might be there. */
function sampleOf(document: JsonObject | undefined): [JsonObject, string, Json] {
  const own = Object.entries(document ?? { text: 'hello', done: false }).filter(
    ([name, value]) =>
      name !== 'id' &&
      !name.startsWith('_') &&
      value !== null &&
      ['string', 'number', 'boolean'].includes(typeof value),
  );
  const [field = 'text', value = 'hello'] = own[0] ?? [];
  return [Object.fromEntries(own.slice(0, 2)), field, value];
}

const column = (name: string) => (/^\w+$/.test(name) ? name : `"${name}"`);

export function examples(collection: string, document: JsonObject | undefined): Example[] {
  const [sample, field, value] = sampleOf(document);
  const id = document?.id ?? 'a1';
  const change = { [field]: value };
  const name = js(collection);
  const path = `$URL/${encodeURIComponent(collection)}`;
  const equals = `${inAddress(column(field))}=eq.${inAddress(String(value))}`;
  const one = `id=eq.${inAddress(String(id))}`;
  const curl = (method: string, query: string, body?: Json, prefer = 'return=representation') =>
    [
      `curl -sS ${method === 'GET' ? '' : `-X ${method} `}"${path}${query}"`,
      `  -H "apikey: $${NAME}"`,
      ...(body === undefined
        ? []
        : [
            `  -H 'Content-Type: application/json' -H 'Prefer: ${prefer}'`,
            `  -d ${quoted(stringify(body))}`,
          ]),
    ].join(' \\\n');
  const show = 'console.log(error ?? data);';
  const ask = (chain: string) =>
    `const { data, error } = await app.from(${name})${chain};\n${show}`;
  const run = (chain: string) => `print(app.table(${name})${chain}.execute().data)`;

  return [
    {
      title: 'Read',
      code: {
        JavaScript: ask(".select('*').limit(10)"),
        Python: run('.select("*").limit(10)'),
        curl: curl('GET', '?select=*&limit=10'),
      },
    },
    {
      title: 'Filter and sort',
      code: {
        JavaScript: ask(
          `\n  .select('*')\n  .eq(${js(column(field))}, ${js(value)})\n  .order('id', { ascending: false })\n  .range(0, 9)`,
        ),
        Python: run(
          `.select("*").eq(${js(column(field))}, ${py(value)}).order("id", desc=True).range(0, 9)`,
        ),
        curl: curl('GET', `?select=*&${equals}&order=id.desc&limit=10`),
      },
    },
    {
      title: 'Insert',
      code: {
        JavaScript: ask(`.insert(${js(sample)}).select()`),
        Python: run(`.insert(${py(sample)})`),
        curl: curl('POST', '', sample),
      },
    },
    {
      title: 'Upsert',
      about: 'Fields that you omit are left unchanged.',
      code: {
        JavaScript: ask(`.upsert(${js({ id, ...change })}).select()`),
        Python: run(`.upsert(${py({ id, ...change })})`),
        curl: curl(
          'POST',
          '',
          { id, ...change },
          'resolution=merge-duplicates,return=representation',
        ),
      },
    },
    {
      title: 'Update',
      code: {
        JavaScript: ask(`.update(${js(change)}).eq('id', ${js(id)}).select()`),
        Python: run(`.update(${py(change)}).eq("id", ${py(id)})`),
        curl: curl('PATCH', `?${one}`, change),
      },
    },
    {
      title: 'Delete',
      code: {
        JavaScript: ask(`.delete().eq('id', ${js(id)})`),
        Python: run(`.delete().eq("id", ${py(id)})`),
        curl: curl('DELETE', `?${one}`),
      },
    },
    {
      title: 'Subscribe to changes',
      code: {
        JavaScript: [
          `app.channel(${name})`,
          `  .on('postgres_changes', { event: '*', schema: 'public', table: ${name} }, console.log)`,
          '  .subscribe();',
        ].join('\n'),
        Python: [
          '# In a coroutine, with acreate_client instead of create_client',
          `channel = app.channel(${name})`,
          `channel.on_postgres_changes("*", schema="public", table=${name}, callback=print)`,
          'await channel.subscribe()',
        ].join('\n'),
        curl: `# Needs the setting client_history\ncurl -sSN "${'$'}{URL%/rest/v1}/api/${encodeURIComponent(collection)}/_changes?follow=true" \\\n  -H "apikey: $${NAME}"`,
      },
    },
  ];
}
