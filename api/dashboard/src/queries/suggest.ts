/** The index that would help a query, and what a plan does in plain words. */
import type { JsonObject } from '../api/json';
import type { Stats } from '../api/queries';
import type { Schemas } from '../api/request';
import { fromFilter } from '../documents/filter';
import { count, duration, plural } from '../ui/format';

export type Explanation = Schemas['Explanation'];

const RANGES = ['$gt', '$gte', '$lt', '$lte', '$startsWith'];
/** An index has at most so many fields. */
const FIELDS_MAX = 8;
/** From so many documents looked at for each one found, an index helps. */
const WASTE = 10;
const ROWS_MIN = 500;

interface Field {
  path: string;
  order: 'asc' | 'desc';
}

/**
 * Fields that are equal to something first, then those that decide the order, then one range. None
 * if the plan is good, or such an index is there.
 */
export function suggest(
  filter: JsonObject,
  order: string | undefined,
  explained: Explanation,
  stats: Stats | undefined,
): Field[] | null {
  const looked = explained.actual?.examined ?? explained.plan.rows;
  const found = explained.actual?.returned ?? 0;
  if (looked < ROWS_MIN || looked < WASTE * Math.max(found, 1)) return null;
  const group = fromFilter(filter);
  const rules = group.kind === 'and' ? group.items.filter((item) => item.kind === 'rule') : [];
  const equal = rules.filter(({ operator }) => operator === '$eq' || operator === '$in');
  const range = rules.find(({ operator }) => RANGES.includes(operator));
  const sorted = (order ?? '')
    .split(',')
    .filter(Boolean)
    .map((part): Field => {
      const descending = part.endsWith('.desc');
      return { path: part.replace(/\.(asc|desc)$/, ''), order: descending ? 'desc' : 'asc' };
    });
  const fields: Field[] = [];
  const wanted: Field[] = [
    ...equal.map(({ path }): Field => ({ path, order: 'asc' })),
    ...(range && sorted.length === 0 ? [{ path: range.path, order: 'asc' as const }] : sorted),
  ];
  for (const field of wanted) {
    if (field.path !== 'id' && !fields.some(({ path }) => path === field.path)) fields.push(field);
  }
  if (fields.length === 0 || fields.length > FIELDS_MAX) return null;
  const there = stats?.indexes.some(
    (index) =>
      !index.filter && fields.every(({ path }, place) => index.fields[place]?.path === path),
  );
  return there ? null : fields;
}

/** What a plan does, in sentences. `documents` are all that the collection has. */
export function inWords(explained: Explanation, documents = explained.plan.rows): string[] {
  const { plan, ordered, index_only, actual } = explained;
  const ways = (plan.ways ?? []).join(' and ');
  const first: Record<string, string> = {
    scan:
      plan.rows < documents
        ? `Scans documents until it has enough rows: about ${count(plan.rows)} of ${count(documents)}.`
        : `Scans the entire collection (${count(documents)} in total).`,
    ids: `Looks up documents by ID (about ${count(plan.rows)}).`,
    index: `Reads about ${plural(plan.rows, 'entry', 'entries')} from the index ${plan.index}.`,
    intersection: `Intersects the results of ${ways}: about ${plural(plan.rows, 'document')}.`,
    union: `Combines the results of ${ways}: about ${plural(plan.rows, 'document')}.`,
  };
  const said = [first[plan.access] ?? `${plan.access}: ${plan.reason}.`];
  if (index_only) said.push('The index covers the query, so no documents are read.');
  if (!ordered) said.push('The results are then sorted.');
  if (actual) {
    said.push(
      `Examined ${count(actual.examined)} and matched ${count(actual.matched)} in ${duration(actual.milliseconds)}.`,
    );
  }
  return said;
}
