/**
 * The filter builder's model, and its conversion from and to the text of a filter. Whatever the
 * builder does not know is kept as JSON, so that no condition is ever lost.
 */
import { isNumber, isObject, type Json, type JsonObject, parse, stringify } from '../api/json';
import { patternOf, textOfPattern } from './search';

export interface Rule {
  kind: 'rule';
  path: string;
  operator: Operator;
  /** Nothing until a value is chosen. */
  value: Json | undefined;
}
export interface Group {
  kind: 'and' | 'or';
  items: Item[];
}
/** A part that the builder shows as JSON. */
export interface Raw {
  kind: 'raw';
  filter: JsonObject;
}
export type Item = Rule | Group | Raw;

/** The comparisons of the builder. `$search` is its own: a pattern that finds a text in any case. */
export const OPERATORS = {
  $search: 'contains',
  $eq: 'is',
  $ne: 'is not',
  $gt: 'greater than',
  $gte: 'at least',
  $lt: 'less than',
  $lte: 'at most',
  $startsWith: 'starts with',
  $contains: 'contains exactly',
  $regex: 'matches pattern',
  $in: 'is one of',
  $nin: 'is not one of',
  $exists: 'exists',
} as const;
export type Operator = keyof typeof OPERATORS;

const isOperator = (name: string): name is Operator =>
  name !== '$search' && Object.hasOwn(OPERATORS, name);

/** The filter that a text holds, or what is wrong with it. */
export function readFilter(text: string): JsonObject | string {
  if (text.trim() === '') return {};
  try {
    const value = parse(text);
    return isObject(value) ? value : 'The filter must be a JSON object whose keys are field names';
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    return `Invalid JSON: ${why}. Example: {"FIELD":{"$gte":10}}`;
  }
}

/** Whether the builder's input for this operator can hold the value. */
function fits(operator: Operator, value: Json): boolean {
  const simple = (item: Json) => item === null || typeof item !== 'object' || isNumber(item);
  if (operator === '$in' || operator === '$nin') return Array.isArray(value) && value.every(simple);
  if (operator === '$exists') return typeof value === 'boolean';
  if (operator === '$startsWith' || operator === '$regex') return typeof value === 'string';
  return simple(value);
}

export function fromFilter(filter: JsonObject): Group {
  const items = Object.entries(filter).flatMap(([name, value]) => fromEntry(name, value));
  const only = items[0];
  if (items.length === 1 && only && only.kind === 'or') return only;
  return { kind: 'and', items };
}

function fromEntry(name: string, value: Json): Item[] {
  if (name === '$and' || name === '$or') {
    const whole = Array.isArray(value) && value.length > 0 && value.every((item) => isObject(item));
    if (!whole) return [{ kind: 'raw', filter: { [name]: value } }];
    const items = (value as JsonObject[]).map((part): Item => {
      const group = fromFilter(part);
      const only = group.items[0];
      return group.kind === 'and' && group.items.length === 1 && only ? only : group;
    });
    return [{ kind: name === '$and' ? 'and' : 'or', items }];
  }
  if (name.startsWith('$')) return [{ kind: 'raw', filter: { [name]: value } }];
  const isTest = isObject(value) && Object.keys(value).some((key) => key.startsWith('$'));
  if (!isTest) {
    if (!fits('$eq', value)) return [{ kind: 'raw', filter: { [name]: value } }];
    return [{ kind: 'rule', path: name, operator: '$eq', value }];
  }
  return Object.entries(value).map(([operator, operand]): Item => {
    const text =
      operator === '$regex' && typeof operand === 'string' ? textOfPattern(operand) : undefined;
    if (text !== undefined) return { kind: 'rule', path: name, operator: '$search', value: text };
    if (isOperator(operator) && fits(operator, operand)) {
      return { kind: 'rule', path: name, operator, value: operand };
    }
    return { kind: 'raw', filter: { [name]: { [operator]: operand } } };
  });
}

/**
 * The filter of a group; undefined while a rule has no field or no value: it would otherwise match
 * too much.
 */
export function toFilter(group: Group): JsonObject | undefined {
  const parts: JsonObject[] = [];
  for (const item of group.items) {
    const part = ofItem(item);
    if (part === undefined) return undefined;
    parts.push(part);
  }
  if (group.kind === 'or') return parts.length > 0 ? { $or: parts } : undefined;
  return merged(parts) ?? { $and: parts };
}

function ofItem(item: Item): JsonObject | undefined {
  if (item.kind === 'raw') return item.filter;
  if (item.kind !== 'rule') return toFilter(item);
  const { path, operator, value } = item;
  if (path.trim() === '' || value === undefined) return undefined;
  if (operator === '$search')
    return value === '' ? undefined : { [path]: { $regex: patternOf(String(value)) } };
  return { [path]: operator === '$eq' ? value : { [operator]: value } };
}

/** One object for all parts, if no part would hide another. */
function merged(parts: JsonObject[]): JsonObject | undefined {
  const whole: JsonObject = {};
  for (const part of parts) {
    for (const [name, value] of Object.entries(part)) {
      const there = whole[name];
      if (there === undefined) whole[name] = value;
      else if (!name.startsWith('$') && isTests(there) && isTests(value)) {
        if (Object.keys(value).some((operator) => Object.hasOwn(there, operator))) return undefined;
        whole[name] = { ...there, ...value };
      } else return undefined;
    }
  }
  return whole;
}

/** Whether a value behind a field has operators, such as `{"$gt":1}`. */
export const isTests = (value: Json): value is JsonObject =>
  isObject(value) &&
  Object.keys(value).length > 0 &&
  Object.keys(value).every((key) => key.startsWith('$'));

/** `filter` with one more condition. */
export function narrowed(
  filter: JsonObject,
  path: string,
  operator: Operator,
  value: Json,
): JsonObject {
  const group = fromFilter(filter);
  const rule: Rule = { kind: 'rule', path, operator, value };
  const whole: Group =
    group.kind === 'and'
      ? { kind: 'and', items: [...group.items, rule] }
      : { kind: 'and', items: [group, rule] };
  return toFilter(whole) ?? filter;
}

/** One filter for documents that match all of these. */
export function allOf(filters: JsonObject[]): JsonObject {
  const parts = filters.filter((filter) => Object.keys(filter).length > 0);
  return parts.length > 1 ? { $and: parts } : (parts[0] ?? {});
}

/** The text of a filter; empty for all documents. */
export const text = (filter: JsonObject): string =>
  Object.keys(filter).length === 0 ? '' : stringify(filter);
