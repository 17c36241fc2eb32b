/** Builds SQL text, and finds positions in it. */
import { RESERVED_WORDS } from './vocabulary';

export interface TextRange {
  from: number;
  to: number;
}

/** Quotes a name if SQL would otherwise fold its case or read it as something else. */
export const quoteName = (name: string): string =>
  /^[a-z_][a-z0-9_]*$/.test(name) && !RESERVED_WORDS.includes(name)
    ? name
    : `"${name.replaceAll('"', '""')}"`;

export const qualifyName = (schema: string, name: string): string =>
  schema === 'public' ? quoteName(name) : `${quoteName(schema)}.${quoteName(name)}`;

/** With the schema, as migrations name objects. */
export const quoteQualified = ({ schema, name }: { schema: string; name: string }): string =>
  `${quoteName(schema)}.${quoteName(name)}`;

export const listNames = (names: string[]): string => names.map(quoteName).join(', ');

/** A standard string literal, in which a backslash has no special meaning. */
export const quoteValue = (value: string | null): string =>
  value === null ? 'null' : `'${value.replaceAll("'", "''")}'`;

/** Turns the source of a function or trigger into a statement that replaces it. */
export function toReplacement(source: string): string {
  const replacing = source.replace(/^(\s*create)\s+(?=function|trigger)/i, '$1 or replace ');
  return `${replacing.trimEnd().replace(/;$/, '')};\n`;
}

/**
 * The token at a position that the server reported. Lines and columns count from 1, and a column
 * counts code points, whereas offsets count UTF-16 code units.
 */
export function locateToken(script: string, line: number, column: number): TextRange {
  const lines = script.split('\n');
  const start = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, 0);
  const before = [...(lines[line - 1] ?? '')].slice(0, Math.max(column - 1, 0)).join('');
  const from = Math.min(start + before.length, script.length);
  const token = /^("[^"\n]*"|'[^'\n]*'|[\p{L}\p{N}_]+|\S)/u.exec(script.slice(from));
  return { from, to: from + (token?.[0].length ?? 0) };
}

/** The line and column of an offset, counted as the server counts them. */
export function describeOffset(text: string, offset: number): string {
  const lines = text.slice(0, offset).split('\n');
  return `line ${lines.length}, column ${[...(lines.at(-1) ?? '')].length + 1}`;
}

/** The names and keywords of a text, with unquoted ones in lower case. */
export function listWords(text: string): Set<string> {
  const words = [...text.matchAll(/"((?:[^"\n]|"")+)"|[\p{L}_][\p{L}\p{N}_]*/gu)];
  return new Set(
    words.map(([word, quoted]) => quoted?.replaceAll('""', '"') ?? word.toLowerCase()),
  );
}
