/** What a file proposes for a new collection: its name, and fields with their types. */
import type { JsonObject } from '../api/json';

/** Types that a column can have, as people call them. */
export const TYPES = {
  string: 'text',
  number: 'number',
  boolean: 'boolean',
  array: 'list',
  object: 'object',
} as const;
export type FieldType = keyof typeof TYPES;

export interface Field {
  name: string;
  type: FieldType;
}

const NAME_CHARS_MAX = 60;

/** A name that a collection can have and none has, like that of the file. */
export function collectionName(file: string, taken: string[]): string {
  const plain = file
    .replace(/(\.[a-z0-9]{1,8})+$/i, '')
    .normalize('NFD')
    .replace(/\p{M}/gu, '')
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '_')
    .replace(/^[^a-z]+|_+$/g, '')
    .slice(0, NAME_CHARS_MAX);
  const name = plain || 'imported';
  let free = name;
  for (let number = 2; taken.includes(free); number += 1) free = `${name}_${number}`;
  return free;
}

function typeOf(value: unknown): FieldType {
  if (Array.isArray(value)) return 'array';
  const type = typeof value;
  return type === 'number' || type === 'boolean' || type === 'object' ? type : 'string';
}

/** The fields of documents, without the id. One with several types is text. */
export function fieldsOf(documents: { [field: string]: unknown }[]): Field[] {
  const found = new Map<string, FieldType>();
  for (const [name, value] of documents.flatMap((document) => Object.entries(document))) {
    if (name === 'id' || name.startsWith('_')) continue;
    const known = found.get(name);
    if (value === null) continue;
    const type = typeOf(value);
    found.set(name, known === undefined || known === type ? type : 'string');
  }
  return [...found].map(([name, type]) => ({ name, type }));
}

/** A schema that refuses other types. Each field may be missing or null. */
export function schemaOf(fields: Field[]): JsonObject {
  const properties = fields.map(({ name, type }) => [name, { type: [type, 'null'] }]);
  return { type: 'object', properties: Object.fromEntries(properties) };
}
