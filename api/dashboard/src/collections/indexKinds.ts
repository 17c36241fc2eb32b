/** The kinds of indexes: what a form asks for a new one, and what a list says of each. */
import type { Json, JsonObject } from '../api/json';
import type { Index } from '../api/queries';
import type { FieldInfo, FieldKind } from '../documents/fieldInfo';

export type IndexKind = 'values' | 'text' | 'place' | 'vector';

export const INDEX_KINDS: Record<IndexKind, { label: string; use: string }> = {
  values: { label: 'Standard', use: 'Speeds up filtering and sorting on these fields.' },
  text: { label: 'Full-text', use: 'Enables full-text search, ranked by relevance.' },
  place: {
    label: 'Geospatial',
    use: 'Enables proximity queries on [longitude, latitude], a GeoJSON Point, or lat and lng.',
  },
  vector: { label: 'Vector', use: 'Enables similarity search on embeddings.' },
};

/** Languages whose words are found in all their forms; `simple` takes them as they are written. */
export const LANGUAGES = [
  'arabic',
  'danish',
  'dutch',
  'english',
  'finnish',
  'french',
  'german',
  'greek',
  'hungarian',
  'italian',
  'norwegian',
  'portuguese',
  'romanian',
  'russian',
  'simple',
  'spanish',
  'swedish',
  'tamil',
  'turkish',
];

/** How vectors can be compared. */
export const DISTANCES = ['cosine', 'product', 'euclidean'];

export const INDEX_FIELDS_MAX = 8;
export const WEIGHT_MAX = 100;
export const DIMENSIONS_MAX = 4_096;
const NAME_LETTERS_MAX = 64;

export interface IndexField {
  path: string;
  /** Of an index of values. */
  descending: boolean;
  /** Of an index of words: so many times each word counts. */
  weight: number;
}

/** What was chosen for a new index. */
export interface IndexDraft {
  kind: IndexKind;
  /** One alone for places and vectors. */
  fields: IndexField[];
  unique: boolean;
  language: string;
  /** Numbers of each vector; null until they are known. */
  dimensions: number | null;
  distance: string;
}

export const NEW_INDEX: IndexDraft = {
  kind: 'values',
  fields: [],
  unique: false,
  language: 'english',
  dimensions: null,
  distance: 'cosine',
};

/** A name out of those of the fields, as the command line gives it. */
function nameOf(parts: string[]): string {
  const name = parts.join('_').replaceAll(/[^A-Za-z0-9-]/g, '_');
  return (/^[A-Za-z]/.test(name) ? name : `by_${name}`).slice(0, NAME_LETTERS_MAX);
}

/** The index as the API takes it; nothing until enough is chosen. */
export function indexBody(draft: IndexDraft): (JsonObject & { name: string }) | undefined {
  const { kind, fields, unique, language, dimensions, distance } = draft;
  const [first] = fields;
  if (!first) return undefined;
  const { path } = first;
  if (kind === 'place') return { name: nameOf([path, 'place']), place: path };
  if (kind === 'vector') {
    if (dimensions === null) return undefined;
    return { name: nameOf([path, 'vector']), vector: { path, dimensions, distance } };
  }
  if (kind === 'text') {
    const name = nameOf([...fields.map((field) => field.path), 'text']);
    const weighted = fields.map(
      (field): JsonObject => ({ path: field.path, weight: field.weight }),
    );
    return { name, text: { fields: weighted, language } };
  }
  const name = nameOf(fields.map((field) => field.path + (field.descending ? '_desc' : '')));
  const ordered = fields.map(
    (field): JsonObject => ({ path: field.path, order: field.descending ? 'desc' : 'asc' }),
  );
  return { name, fields: ordered, ...(unique ? { unique } : {}) };
}

/** Types of fields that an index of a kind can have. Lists of documents show long values as text. */
const FITTING: Record<IndexKind, FieldKind[]> = {
  values: ['text', 'number', 'boolean', 'time', 'date', 'choice', 'any'],
  text: ['text', 'choice', 'any'],
  place: ['object', 'any'],
  vector: ['text', 'any'],
};

/** The fields that can be chosen for an index of this kind. */
export function fittingFields(kind: IndexKind, fields: FieldInfo[]): FieldInfo[] {
  const ofNumbers = kind === 'place' || kind === 'vector';
  return fields.filter(
    (field) =>
      field.path !== 'id' &&
      (kind === 'values' || !field.path.startsWith('_')) &&
      (FITTING[kind].includes(field.kind) ||
        (ofNumbers && field.kind === 'number' && field.isList)),
  );
}

/** How many numbers a vector has: an array, or its text. */
export function lengthOfVector(value: Json | undefined): number | undefined {
  if (Array.isArray(value)) return value.length || undefined;
  if (typeof value !== 'string') return undefined;
  const [, numbers] = /^\s*\[([^\]]+)\]\s*$/.exec(value) ?? [];
  return numbers?.split(',').length;
}

/** What an index has, in a few words. */
export function contentOf({ fields, text, place, vector }: Index): string {
  if (text) {
    const weighted = text.fields.map(({ path, weight }) =>
      weight != null && weight !== 1 ? `${path} ×${weight}` : path,
    );
    return `full-text: ${weighted.join(', ')}`;
  }
  if (place != null) return `geospatial: ${place}`;
  if (vector) return `vector: ${vector.path}`;
  return fields.map(({ path, order }) => `${path}${order === 'desc' ? ' ↓' : ''}`).join(', ');
}

/** Whether an index has words, places or vectors. */
export const isForSearches = ({ text, place, vector }: Index): boolean =>
  text != null || place != null || vector != null;
