/** The fields of a collection with their types: what the schema says, and what documents hold. */
import { isNumber, isObject, type Json, type JsonObject } from '../api/json';

export type FieldKind =
  | 'text'
  | 'number'
  | 'boolean'
  /** A moment, such as `2026-03-01T11:00:00Z`. */
  | 'time'
  | 'date'
  | 'choice'
  | 'object'
  /** Values of several types, or of none that is known. */
  | 'any';

export interface FieldInfo {
  path: string;
  kind: FieldKind;
  /** An array of such values: conditions hold if they hold for one of them. */
  isList: boolean;
  /** The values of a choice, or a few that documents have. */
  values: Json[];
}

/** What the lists of fields call the types. */
export const KIND_NAMES: Record<FieldKind, string> = {
  text: 'text',
  number: 'number',
  boolean: 'boolean',
  time: 'timestamp',
  date: 'date',
  choice: 'choice',
  object: 'object',
  any: 'any',
};

/** Objects within objects whose fields are listed. */
const DEPTH_MAX = 3;
const FIELDS_MAX = 300;
/** A text field with at most so many values among the documents offers them. */
const VALUES_MAX = 12;
/** Documents that decide on the types. */
const SAMPLE_MAX = 100;
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)$/;
const DATE = /^\d{4}-\d\d-\d\d$/;

const field = (path: string, kind: FieldKind, values: Json[] = [], isList = false): FieldInfo => ({
  path,
  kind,
  isList,
  values,
});

const SYSTEM = [
  field('_revision', 'number'),
  field('_created_at', 'time'),
  field('_updated_at', 'time'),
];

/** All fields, those of the schema first. */
export function fieldInfos(schema: JsonObject | undefined, documents: JsonObject[]): FieldInfo[] {
  const found = new Map<string, FieldInfo>([['id', field('id', 'text')]]);
  if (schema) fromSchema(schema, '', 1, found);
  const seen = new Map<string, Json[]>();
  for (const document of documents.slice(0, SAMPLE_MAX)) collect(document, '', 1, seen);
  for (const [path, values] of seen) {
    const known = found.get(path);
    if (!known || known.kind === 'any') found.set(path, ofValues(path, values));
    else if (known.kind === 'text') known.values = fewOf(values);
  }
  return [...[...found.values()].slice(0, FIELDS_MAX), ...SYSTEM];
}

function fromSchema(
  schema: JsonObject,
  prefix: string,
  depth: number,
  found: Map<string, FieldInfo>,
) {
  const { properties } = schema;
  if (!isObject(properties)) return;
  for (const [name, described] of Object.entries(properties)) {
    const path = prefix + name;
    if (!isObject(described) || found.has(path)) continue;
    const isList = typesOf(described).includes('array');
    const inner = isList && isObject(described.items) ? described.items : described;
    found.set(path, { ...ofSchema(path, inner), isList });
    if (depth < DEPTH_MAX) fromSchema(inner, `${path}.`, depth + 1, found);
  }
}

function typesOf({ type }: JsonObject): Json[] {
  return (Array.isArray(type) ? type : [type ?? 'any']).filter((one) => one !== 'null');
}

function ofSchema(path: string, schema: JsonObject): FieldInfo {
  const choices = Array.isArray(schema.enum) ? schema.enum.filter((one) => one !== null) : [];
  if (choices.length > 0) return field(path, 'choice', choices);
  const types = typesOf(schema);
  const [type] = types;
  if (types.length > 1 && !types.every((one) => one === 'number' || one === 'integer'))
    return field(path, 'any');
  if (type === 'number' || type === 'integer') return field(path, 'number');
  if (type === 'boolean' || type === 'object') return field(path, type);
  if (type !== 'string') return field(path, 'any');
  if (schema.format === 'date-time') return field(path, 'time');
  return field(path, schema.format === 'date' ? 'date' : 'text');
}

function collect(value: JsonObject, prefix: string, depth: number, seen: Map<string, Json[]>) {
  for (const [name, inner] of Object.entries(value)) {
    if (prefix === '' && name.startsWith('_')) continue;
    const path = prefix + name;
    const values = seen.get(path) ?? [];
    if (inner !== null) values.push(inner);
    seen.set(path, values);
    const parts = Array.isArray(inner) ? inner : [inner];
    if (depth < DEPTH_MAX) {
      for (const part of parts) if (isObject(part)) collect(part, `${path}.`, depth + 1, seen);
    }
  }
}

function ofValues(path: string, values: Json[]): FieldInfo {
  const isList = values.length > 0 && values.every((value) => Array.isArray(value));
  const all = (isList ? values.flat() : values) as Json[];
  const are = (test: (value: Json) => boolean) => all.length > 0 && all.every(test);
  const areTexts = (form: RegExp) => are((value) => typeof value === 'string' && form.test(value));
  const kind: FieldKind = are((value) => isNumber(value))
    ? 'number'
    : are((value) => typeof value === 'boolean')
      ? 'boolean'
      : are((value) => isObject(value))
        ? 'object'
        : areTexts(TIME)
          ? 'time'
          : areTexts(DATE)
            ? 'date'
            : are((value) => typeof value === 'string')
              ? 'text'
              : 'any';
  return field(path, kind, kind === 'text' ? fewOf(values) : [], isList);
}

/** The different texts, if they are few and come again. */
function fewOf(values: Json[]): Json[] {
  const texts = values.flat().filter((value) => typeof value === 'string');
  const different = [...new Set(texts)].sort();
  return different.length <= VALUES_MAX && different.length * 2 <= texts.length ? different : [];
}
