/** The state of the policy form, and its conversion to and from policies. */
import { isObject, type JsonObject, parse, stringify } from '../api/json';
import type { Policy } from './policies';
import { type Rule, rulePolicy, scopeOf } from './rules';

/** The inputs of the templates. */
export interface RuleInput {
  ownerField: string;
  teamField: string;
  members: string;
  membersTeam: string;
  membersUser: string;
}

export function createRuleInput(rule: Rule | undefined): RuleInput {
  const team = rule?.kind === 'team' ? rule : undefined;
  return {
    ownerField: rule?.kind === 'own' ? rule.field : 'owner',
    teamField: team?.field ?? 'team',
    members: team?.members ?? 'members',
    membersTeam: team?.team ?? 'team',
    membersUser: team?.user ?? 'user',
  };
}

export function buildRule(kind: Rule['kind'], input: RuleInput): Rule {
  if (kind === 'own') return { kind, field: input.ownerField.trim() };
  if (kind !== 'team') return { kind };
  const { teamField, members, membersTeam, membersUser } = input;
  return {
    kind,
    field: teamField.trim(),
    members,
    team: membersTeam.trim(),
    user: membersUser.trim(),
  };
}

/** The inputs of a custom policy. */
export interface PolicyInput {
  name: string;
  operation: string;
  roles: string[];
  scope: ReturnType<typeof scopeOf>['kind'];
  ownerField: string;
  using: string;
  check: string;
  isRestrictive: boolean;
  fields: string[];
  enabled: boolean;
}

export function createPolicyInput(policy: Partial<Policy>): PolicyInput {
  const { kind: scope, field: ownerField } = scopeOf(policy);
  return {
    name: policy.name ?? '',
    operation: policy.operation ?? 'select',
    roles: policy.roles ?? ['authenticated'],
    scope,
    ownerField,
    using: policy.using ? stringify(policy.using, 2) : '',
    check: policy.check ? stringify(policy.check, 2) : '',
    isRestrictive: policy.kind === 'restrictive',
    fields: policy.fields ?? [],
    enabled: policy.enabled ?? true,
  };
}

export const isWriting = ({ operation }: PolicyInput): boolean =>
  operation !== 'select' && operation !== 'delete';

/** Saving a stored field policy as another kind would lift its limit, or allow all documents. */
export const isFieldPolicy = (input: PolicyInput, stored: Policy | undefined): boolean =>
  stored?.fields !== undefined || (input.scope === 'all' && input.fields.length > 0);

function parseFilter(text: string, name: string): JsonObject | undefined {
  if (text.trim() === '') return undefined;
  const value = parse(text);
  if (!isObject(value))
    throw new Error(`${name} must be a JSON object, such as {"owner":"$auth.uid"}`);
  return value;
}

/** The request body for a custom policy. Throws if the input is invalid. */
export function buildPolicy(input: PolicyInput, stored: Policy | undefined): JsonObject {
  const { operation, roles, scope, fields, enabled } = input;
  const common = { name: input.name.trim(), operation, roles, enabled };
  if (isFieldPolicy(input, stored)) {
    if (fields.length === 0)
      throw new Error('A field policy needs at least one field. To allow no others, enter id.');
    return { ...common, fields, kind: 'restrictive' };
  }
  const own = rulePolicy({ kind: 'own', field: input.ownerField.trim() });
  const [using, check] =
    scope === 'filter'
      ? [
          parseFilter(input.using, 'The first filter'),
          parseFilter(input.check, 'The second filter'),
        ]
      : scope === 'own'
        ? [own.using, own.check]
        : [{}, undefined];
  return {
    ...common,
    ...(using ? { using } : {}),
    ...(check && isWriting(input) ? { check } : {}),
    kind: input.isRestrictive ? 'restrictive' : 'permissive',
  };
}
