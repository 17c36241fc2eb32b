/** The SQL dialect of the editor, and its completions. */
import {
  type Completion,
  type CompletionContext,
  type CompletionResult,
  type CompletionSource,
  ifNotIn,
  snippetCompletion,
} from '@codemirror/autocomplete';
import {
  keywordCompletionSource,
  PostgreSQL,
  SQLDialect,
  type SQLNamespace,
  schemaCompletionSource,
} from '@codemirror/lang-sql';
import type { SqlFunction } from './sql';
import { listWords, qualifyName, quoteName } from './text';
import { FUNCTIONS, KEYWORDS, TYPES } from './vocabulary';

export interface KnownTable {
  schema: string;
  name: string;
  /** Absent for views, `auth.users` and `storage.objects`. */
  collection?: string;
  isView?: boolean;
  columns: { name: string; type?: string }[];
}

export const dialect = SQLDialect.define({
  ...PostgreSQL.spec,
  keywords: KEYWORDS.join(' '),
  types: TYPES.join(' '),
  // A function body is highlighted and completed as code.
  doubleDollarQuotedStrings: false,
});

const TEXT_NODES = ['String', 'QuotedIdentifier', 'LineComment', 'BlockComment'];

const completeColumns = ({ name: table, columns }: KnownTable): Completion[] =>
  columns.map(({ name, type }) => ({
    label: name,
    apply: quoteName(name),
    type: 'property',
    detail: type ?? table,
    boost: 2,
  }));

/** Completes a call, and puts the cursor between its parentheses. */
const completeCall = (label: string, name: string, detail: string, boost: number): Completion =>
  snippetCompletion(`${name.replaceAll(/[{}]/g, '\\$&')}(#{})`, {
    label,
    type: 'function',
    detail,
    boost,
  });

function completeFunction(found: SqlFunction): Completion {
  const name = qualifyName(found.schema, found.name);
  const inputs = found.arguments.map(({ name, type }) => `${name} ${type}`.trim());
  return completeCall(name, name, `(${inputs.join(', ')}) → ${found.result}`, 1);
}

/** Tables by schema. The maps have no prototype, because a table can be named `constructor`. */
function buildNamespace(tables: KnownTable[]): SQLNamespace {
  const schemas: Record<string, Record<string, SQLNamespace>> = Object.create(null);
  for (const table of tables) {
    const self = { label: table.name, apply: quoteName(table.name), type: 'class', boost: 1 };
    const schema = schemas[table.schema] ?? Object.create(null);
    schema[table.name] = { self: { ...self, detail: 'table' }, children: completeColumns(table) };
    schemas[table.schema] = schema;
  }
  return schemas;
}

/** The text around `offset`, up to the nearest semicolons. */
function readStatement(text: string, offset: number): string {
  const end = text.indexOf(';', offset);
  return text.slice(text.slice(0, offset).lastIndexOf(';') + 1, end < 0 ? undefined : end);
}

/** The sources that complete keywords, tables, columns and functions. */
export function buildCompletions(
  tables: KnownTable[],
  functions: SqlFunction[],
): CompletionSource[] {
  const calls = [
    ...functions.map(completeFunction),
    ...FUNCTIONS.map((name) => completeCall(name, name, 'function', -1)),
  ];
  // The schema source completes columns only after a table name or an alias.
  function completeNames(context: CompletionContext): CompletionResult | null {
    const typed = context.matchBefore(/[\w.]*/);
    if (!typed || (typed.text === '' && !context.explicit)) return null;
    const qualifier = typed.text.slice(0, typed.text.lastIndexOf('.') + 1);
    if (qualifier !== '') {
      const options = calls.filter(({ label }) => label.startsWith(qualifier));
      return { from: typed.from, options };
    }
    const words = listWords(readStatement(context.state.doc.toString(), context.pos));
    const columns = tables.filter(({ name }) => words.has(name)).flatMap(completeColumns);
    return { from: typed.from, options: [...columns, ...calls], validFor: /^\w*$/ };
  }
  const schema = buildNamespace(tables);
  return [
    keywordCompletionSource(dialect),
    ifNotIn(
      TEXT_NODES.filter((node) => node !== 'QuotedIdentifier'),
      schemaCompletionSource({ dialect, schema, defaultSchema: 'public' }),
    ),
    ifNotIn(TEXT_NODES, completeNames),
  ];
}
