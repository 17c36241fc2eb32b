/** Collections with their fields and references, as boxes and lines with their places. */
import { graphlib, layout } from '@dagrejs/dagre';
import type { Collection } from '../api/queries';
import { shortenType } from '../tables/columnTypes';
import { findByName, findReference, formatName, type SqlTable } from '../tables/relations';

/** A field as a box shows it. */
export interface BoxField {
  name: string;
  type: string;
  /** Whether it is the primary key, or a part of it. */
  isPrimaryKey: boolean;
  /** The collection that it refers to. */
  target?: string | undefined;
  /** What deleting the target does. */
  onDelete?: string | undefined;
}

export interface Box {
  name: string;
  fields: BoxField[];
  /** Fields that have no room. */
  more: number;
  x: number;
  y: number;
  height: number;
}

export interface Line {
  id: string;
  from: string;
  field: string;
  to: string;
  /** What happens to documents whose target is deleted, unless it cannot be. */
  label: string;
}

export const BOX_WIDTH = 220;
export const HEAD_HEIGHT = 32;
export const ROW_HEIGHT = 22;
const FIELDS_MAX = 10;
const GAP = 28;
/** Boxes beside each other that no reference leads to or from. */
const COLUMNS = 5;

interface Schema {
  type?: string | string[];
  format?: string;
  properties?: Record<string, Schema>;
}

/** The type of a field in the words of its schema. */
function typeOf({ type, format }: Schema): string {
  const types = [type ?? []].flat().filter((one) => one !== 'null');
  return format ?? (types.join(' or ') || 'any');
}

function typeOfValue(value: unknown): string {
  if (Array.isArray(value)) return 'array';
  return typeof value === 'object' ? 'object' : typeof value;
}

/** The fields of a collection: those of its schema, then those that documents have. */
export function fieldsOf(
  { schema, references }: Pick<Collection, 'schema' | 'references'>,
  documents: { [field: string]: unknown }[] = [],
): BoxField[] {
  const types = new Map([['id', 'string']]);
  for (const [name, field] of Object.entries((schema as Schema | null)?.properties ?? {}))
    types.set(name, typeOf(field));
  for (const [name, value] of documents.flatMap((document) => Object.entries(document)))
    if (!name.startsWith('_') && value !== null && !types.has(name))
      types.set(name, typeOfValue(value));
  const targets = new Map((references ?? []).map(({ field, collection }) => [field, collection]));
  for (const field of targets.keys()) if (!types.has(field)) types.set(field, 'string');
  return [...types].map(([name, type]) => ({
    name,
    type,
    isPrimaryKey: name === 'id',
    target: targets.get(name),
  }));
}

/** The columns of a SQL table. */
export function listColumns(table: SqlTable, all: SqlTable[]): BoxField[] {
  return table.columns.map(({ name, type }) => {
    const parent = findReference(table, name);
    const target = parent && (findByName(all, parent)?.collection ?? formatName(parent));
    const isPrimaryKey = table.primary_key.includes(name);
    return { name, type: shortenType(type), isPrimaryKey, target, onDelete: parent?.key.on_delete };
  });
}

const isKey = ({ isPrimaryKey, target }: BoxField) => isPrimaryKey || target !== undefined;

/** Places collections: what is linked from left to right, the others in rows below. */
export function diagram(
  collections: Collection[],
  fields: Map<string, BoxField[]>,
  compact: boolean,
): { boxes: Box[]; lines: Line[] } {
  const known = new Set(collections.map(({ name }) => name));
  // Not every foreign key is a native reference.
  const listForeignKeys = (table: string) =>
    fields
      .get(table)
      ?.flatMap(({ name, target, onDelete = '' }) =>
        target ? [{ field: name, collection: target, on_delete: onDelete }] : [],
      );
  const lines = collections.flatMap(({ name, references, defined_in_sql }) =>
    ((defined_in_sql ? listForeignKeys(name) : references) ?? [])
      .filter(({ collection }) => known.has(collection))
      .map(
        ({ field, collection, on_delete }): Line => ({
          id: `${name}.${field}`,
          from: name,
          field,
          to: collection,
          label: ['restrict', 'no action'].includes(on_delete) ? '' : on_delete.replace('_', ' '),
        }),
      ),
  );
  const boxes = collections.map(({ name }): Box => {
    const all = fields.get(name) ?? [];
    // Keys come first and are never left out, because lines begin at the foreign keys.
    const keys = all.filter(isKey).sort((a, b) => Number(b.isPrimaryKey) - Number(a.isPrimaryKey));
    const others = compact ? [] : all.filter((field) => !isKey(field));
    const shown = [...keys, ...others].slice(0, Math.max(FIELDS_MAX, keys.length));
    const more = compact ? 0 : all.length - shown.length;
    const rows = shown.length + (more > 0 ? 1 : 0);
    const height = HEAD_HEIGHT + rows * ROW_HEIGHT + (rows > 0 ? 6 : 0);
    return { name, fields: shown, more, x: 0, y: 0, height };
  });

  const linked = new Set(lines.flatMap(({ from, to }) => [from, to]));
  const graph = new graphlib.Graph();
  graph.setGraph({ rankdir: 'LR', ranksep: 90, nodesep: GAP });
  graph.setDefaultEdgeLabel(() => ({}));
  for (const { name, height } of boxes)
    if (linked.has(name)) graph.setNode(name, { width: BOX_WIDTH, height });
  for (const { from, to } of lines) graph.setEdge(from, to);
  layout(graph);
  let bottom = 0;
  for (const box of boxes) {
    if (!linked.has(box.name)) continue;
    const { x, y } = graph.node(box.name) as { x: number; y: number };
    box.x = x - BOX_WIDTH / 2;
    box.y = y - box.height / 2;
    bottom = Math.max(bottom, box.y + box.height + 2 * GAP);
  }
  const alone = boxes.filter(({ name }) => !linked.has(name));
  for (let start = 0; start < alone.length; start += COLUMNS) {
    const row = alone.slice(start, start + COLUMNS);
    for (const [column, box] of row.entries()) {
      box.x = column * (BOX_WIDTH + GAP);
      box.y = bottom;
    }
    bottom += Math.max(...row.map(({ height }) => height)) + GAP;
  }
  return { boxes, lines };
}
