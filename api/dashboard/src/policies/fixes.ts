/** The fix for each policy warning. Warnings name their subject only in the message. */
import { isObject, type Json, type JsonObject } from '../api/json';
import type { Policy, Warning } from './policies';

export type Fix =
  | { label: string; index: { collection: string; field: string } }
  | { label: string; policy: Policy };

const INDEX_COMMAND = /`aerodb index create (\S+) --field (.+)`$/;
const LEADING_STRING = /^"([^"\\]+)"/;
const VARIABLE = /^[{( ]*(?:request\.)?(?:auth)?\.(uid|role|email|aal|claims\.[\w.]+)[})( ]*$/;
const OWN_METADATA = '$auth.claims.user_metadata';

function mapStrings(value: Json, change: (text: string) => string): Json {
  if (typeof value === 'string') return change(value);
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, change));
  if (!isObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, mapStrings(item, change)]),
  );
}

/** Rewrites the strings in both filters. Returns undefined if none changes. */
function rewrite(policy: Policy, change: (text: string) => string): Policy | undefined {
  let isChanged = false;
  const track = (text: string) => {
    const changed = change(text);
    isChanged ||= changed !== text;
    return changed;
  };
  const result = { ...policy };
  if (policy.using) result.using = mapStrings(policy.using, track) as JsonObject;
  if (policy.check) result.check = mapStrings(policy.check, track) as JsonObject;
  return isChanged ? result : undefined;
}

/** Adds “and is not an array” to each condition on a field. */
function rejectArrays(filter: JsonObject, field: string): JsonObject {
  const entries = Object.entries(filter).map(([key, value]): [string, Json] => {
    if ((key === '$and' || key === '$or') && Array.isArray(value))
      return [key, value.map((part) => (isObject(part) ? rejectArrays(part, field) : part))];
    if (key !== field) return [key, value];
    const hasOperators = isObject(value) && Object.keys(value).some((name) => name.startsWith('$'));
    const operators = hasOperators ? value : { $eq: value };
    return [key, '$not' in operators ? operators : { ...operators, $not: { $type: 'array' } }];
  });
  return Object.fromEntries(entries);
}

/** Returns undefined if only the policy's author can decide what to change. */
export function findFix({ code, message }: Warning, policy: Policy): Fix | undefined {
  const subject = LEADING_STRING.exec(message)?.[1];
  switch (code) {
    case 'no_index': {
      const [, collection, field] = INDEX_COMMAND.exec(message) ?? [];
      return collection && field
        ? { label: 'Create index', index: { collection, field } }
        : undefined;
    }
    case 'may_be_array': {
      const filter = policy.check ?? policy.using;
      if (!subject || !filter) return undefined;
      return {
        label: 'Reject arrays',
        policy: { ...policy, check: rejectArrays(filter, subject) },
      };
    }
    case 'own_metadata': {
      const fixed = rewrite(policy, (text) =>
        text.startsWith(OWN_METADATA) ? text.replace('user_metadata', 'app_metadata') : text,
      );
      return fixed && { label: 'Use app_metadata', policy: fixed };
    }
    case 'no_variable': {
      const member = VARIABLE.exec(subject ?? '')?.[1];
      const fixed = member
        ? rewrite(policy, (text) => (text === subject ? `$auth.${member}` : text))
        : undefined;
      return fixed && { label: `Use $auth.${member}`, policy: fixed };
    }
    case 'everybody_writes': {
      const { check: _, ...reading } = policy;
      return policy.operation === 'all'
        ? { label: 'Allow reading only', policy: { ...reading, operation: 'select' } }
        : { label: 'Disable policy', policy: { ...policy, enabled: false } };
    }
    default:
      return undefined;
  }
}
