/** The usual rules as policies, and policies as sentences. */
import { equal, isObject, type JsonObject, stringify } from '../api/json';
import type { Operation, Policy } from './policies';

const UID = '$auth.uid';
const NO_LIST = { $not: { $type: 'array' } };

export type Rule =
  | { kind: 'public' }
  | { kind: 'users' }
  /** `field` holds the id of the user whose document it is. */
  | { kind: 'own'; field: string }
  /** `members` has a document for each member, with the team and the user in these fields. */
  | { kind: 'team'; field: string; members: string; team: string; user: string };

export const RULES: { kind: Rule['kind']; title: string; about: string }[] = [
  {
    kind: 'public',
    title: 'Public read access',
    about: 'Anyone can read all documents without signing in',
  },
  {
    kind: 'users',
    title: 'Authenticated read access',
    about: 'Signed-in users can read all documents',
  },
  { kind: 'own', title: 'Owner only', about: 'Users can read and write only their own documents' },
  {
    kind: 'team',
    title: 'Team members',
    about: 'Users can read and write documents that belong to their team',
  },
];

export type NewPolicy = Pick<
  Policy,
  'name' | 'operation' | 'roles' | 'using' | 'kind' | 'enabled'
> &
  Pick<Partial<Policy>, 'check'> &
  JsonObject;

const on = { kind: 'permissive', enabled: true } as const;

/** The policy behind a rule. Written fields hold one value: a list would belong to several. */
export function rulePolicy(rule: Rule): NewPolicy {
  if (rule.kind === 'public')
    return {
      name: 'public read',
      operation: 'select',
      roles: ['anon', 'authenticated'],
      using: {},
      ...on,
    };
  if (rule.kind === 'users')
    return { name: 'users read', operation: 'select', roles: ['authenticated'], using: {}, ...on };
  const common = { operation: 'all' as const, roles: ['authenticated'], ...on };
  if (rule.kind === 'own')
    return {
      name: 'own documents',
      ...common,
      using: { [rule.field]: UID },
      check: { [rule.field]: { $eq: UID, ...NO_LIST } },
    };
  const teams = { $from: rule.members, field: rule.team, where: { [rule.user]: UID } };
  return {
    name: 'team documents',
    ...common,
    using: { [rule.field]: { $in: teams } },
    check: { [rule.field]: { $in: teams, ...NO_LIST } },
  };
}

/** What new documents get by themselves, so that apps need not send it. */
export const ruleDefaults = (rule: Rule): JsonObject =>
  rule.kind === 'own' ? { [rule.field]: UID } : {};

/** The rules that a filter may come from. */
function candidates(using: JsonObject | undefined): Rule[] {
  const [entry, ...others] = Object.entries(using ?? {});
  if (!entry) return [{ kind: 'public' }, { kind: 'users' }];
  if (others.length > 0) return [];
  const [field, value] = entry;
  if (value === UID) return [{ kind: 'own', field }];
  const teams = isObject(value) ? value.$in : undefined;
  if (!isObject(teams) || !isObject(teams.where)) return [];
  const [user = ''] = Object.keys(teams.where);
  return [{ kind: 'team', field, members: String(teams.$from), team: String(teams.field), user }];
}

/** The rule that a policy is, whatever its name; undefined for all others. */
export function ruleOf(policy: Partial<Policy>): Rule | undefined {
  const same = (rule: Rule) => {
    const made = rulePolicy(rule);
    return (
      policy.operation === made.operation &&
      policy.kind !== 'restrictive' &&
      equal([...(policy.roles ?? [])].sort(), [...made.roles].sort()) &&
      equal(policy.using, made.using) &&
      // Without one, written documents are compared with the first filter.
      equal(policy.check ?? made.check, made.check)
    );
  };
  return candidates(policy.using).find(same);
}

/** Which documents a policy is about, for a form: by a filter where it is neither all nor own ones. */
export function scopeOf(policy: Partial<Policy>): {
  kind: 'all' | 'own' | 'filter';
  field: string;
} {
  const { using, check, roles = [] } = policy;
  const own = Object.entries(using ?? {}).length === 1 && candidates(using)[0];
  if (own && own.kind === 'own') {
    const made = rulePolicy(own);
    const asMade = equal(check ?? made.check, made.check);
    return { kind: asMade ? 'own' : 'filter', field: own.field };
  }
  const isNew = !using && !check;
  // Visitors have no documents of their own.
  if (isNew && roles.length > 0 && roles.every((role) => role === 'anon'))
    return { kind: 'all', field: 'owner' };
  const all = equal(using, {}) && (check === undefined || equal(check, {}));
  return { kind: all ? 'all' : isNew ? 'own' : 'filter', field: 'owner' };
}

const VERBS: Record<Operation | 'all', string> = {
  select: 'read',
  insert: 'insert',
  update: 'update',
  delete: 'delete',
  all: 'read, insert, update and delete',
};

function who(roles: string[]): string {
  if (roles.includes('anon')) return roles.includes('authenticated') ? 'Anyone' : 'Anonymous users';
  if (roles.includes('authenticated')) return 'Signed-in users';
  return `Users with the role ${roles.join(' or ')}`;
}

/** Documents that a filter selects. */
function which(filter: JsonObject | undefined): string {
  if (!filter || Object.keys(filter).length === 0) return 'all documents';
  const [rule] = candidates(filter);
  if (rule?.kind === 'own') return `documents whose ${rule.field} is their user ID`;
  if (rule?.kind === 'team')
    return `documents whose ${rule.field} matches their ${rule.team} in ${rule.members}`;
  if (typeof filter.$sql === 'string' && Object.keys(filter).length === 1)
    return `documents that meet the SQL condition ${filter.$sql}`;
  return `documents that match ${stringify(filter)}`;
}

/** What a policy says, as a sentence. */
export function sentence(policy: Omit<Policy, 'name'>): string {
  const { operation, roles, using, check, kind, fields } = policy;
  if (fields) return `Fields for ${roles.join(', ')} (${operation}): ${fields.join(', ')}`;
  // Only `check` decides an insert; for the user's own documents, `using` says the same.
  const isByCheck = operation === 'insert' && scopeOf(policy).kind !== 'own';
  const about = which(isByCheck ? (check ?? using) : (using ?? check));
  return kind === 'restrictive'
    ? `${who(roles)} can ${VERBS[operation]} only ${about}, regardless of other policies.`
    : `${who(roles)} can ${VERBS[operation]} ${about}.`;
}

/** A name that no policy has yet. */
export function freeName(name: string, taken: string[]): string {
  if (!taken.includes(name)) return name;
  let number = 2;
  while (taken.includes(`${name} ${number}`)) number += 1;
  return `${name} ${number}`;
}
