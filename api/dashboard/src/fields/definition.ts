/** The typed fields of a collection, as the builder and the form show them. */
import type { Json } from '../api/json';
import type { Schemas } from '../api/request';

export const FIELD_TYPES = [
  { value: 'text', label: 'Text' },
  { value: 'number', label: 'Number' },
  { value: 'boolean', label: 'Boolean' },
  { value: 'date', label: 'Date' },
  { value: 'choice', label: 'Choice' },
  { value: 'list', label: 'List' },
  { value: 'object', label: 'Group of fields' },
  { value: 'email', label: 'Email address' },
  { value: 'link', label: 'URL' },
  { value: 'file', label: 'File' },
  { value: 'user', label: 'User' },
  { value: 'reference', label: 'Document' },
] as const;

/** `other`: the schema says of the field what only its text shows. */
export type FieldType = (typeof FIELD_TYPES)[number]['value'] | 'other';
export type OnDelete = Schemas['OnDelete'];

/** The collection of users, which fields may refer to. */
export const USERS = '_users';
/** The annotation of a file field: the bucket that has its files. Validators ignore it. */
export const FILE = 'x-file';
/** Its member by which files go with their document. */
export const DELETE_FILES = 'delete_with_document';

/** The bucket of new file fields. It is made with the first one. */
export const FIRST_BUCKET = 'files';

export interface FieldDefinition {
  name: string;
  /** Whether the collection has it already: documents have values under its name. */
  isStored: boolean;
  type: FieldType;
  required: boolean;
  /** Whether no two documents may have the same value. */
  unique: boolean;
  /** Whether null may stand in its place. */
  nullable: boolean;
  /** What the form says below the name. */
  description: string;
  /** What a new document gets if it brings nothing; `$now` and `$auth.uid` are variables. */
  initial: Json | undefined;
  /** Of a number; of a text, the least and the most characters. */
  lowest: number | undefined;
  highest: number | undefined;
  /** Whether a number has no fraction. */
  whole: boolean;
  /** Whether a date has a time of day. */
  withTime: boolean;
  /** Whether there may be more than one choice, file, user or document. */
  several: boolean;
  choices: string[];
  /** What a list is of. */
  itemType: FieldType;
  bucket: string;
  /** Whether files go with their document. The server sees to it, whoever deletes the document. */
  deletesFiles: boolean;
  /** The collection that a reference leads to. */
  collection: string;
  /** What becomes of this document when the one that it refers to is deleted. */
  onDelete: OnDelete;
  /** The fields of a group. */
  fields: FieldDefinition[];
  /** What the schema says of the field; null: nothing. Keywords that no input shows stay in it. */
  property: Json;
}

export const NEW_FIELD: FieldDefinition = {
  name: '',
  isStored: false,
  type: 'text',
  required: false,
  unique: false,
  nullable: false,
  description: '',
  initial: undefined,
  lowest: undefined,
  highest: undefined,
  whole: false,
  withTime: false,
  several: false,
  choices: [],
  itemType: 'text',
  bucket: '',
  deletesFiles: false,
  collection: '',
  onDelete: 'restrict',
  fields: [],
  property: null,
};

/** Types of which a document may have several. */
export const SEVERAL: readonly FieldType[] = ['choice', 'file', 'user', 'reference'];
/** Types whose values can be compared, so that two documents may not share one. */
export const UNIQUE: readonly FieldType[] = [
  'text',
  'number',
  'date',
  'email',
  'link',
  'user',
  'reference',
];
/** Types that lists are made of. */
export const ITEMS: readonly FieldType[] = ['text', 'number', 'date', 'email', 'link', 'object'];

export const typeLabel = (type: FieldType): string =>
  FIELD_TYPES.find(({ value }) => value === type)?.label ?? 'Custom';

/** The collection that a field refers to, if it does. */
export function targetOf({ type, collection }: FieldDefinition): string | undefined {
  if (type === 'user') return USERS;
  return type === 'reference' && collection ? collection : undefined;
}

/** Keywords that the builder shows. */
const SHOWN = new Set(
  'type format enum minLength maxLength minimum maximum items properties required description'.split(
    ' ',
  ),
);

/** Rules of a field that only the text of the schema shows. */
export function hiddenRules({ property, type }: FieldDefinition): string[] {
  if (type === 'other' || typeof property !== 'object' || property === null) return [];
  return Object.keys(property).filter(
    (word) => !SHOWN.has(word) && word !== FILE && word !== 'title' && !word.startsWith('$comment'),
  );
}
