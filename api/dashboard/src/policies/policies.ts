/** Who may see and change which documents of a collection. */
import { queryOptions } from '@tanstack/react-query';
import { isObject, type Json, type JsonObject } from '../api/json';
import { exchange, step, write } from '../api/request';

export type Operation = 'select' | 'insert' | 'update' | 'delete';
export const OPERATIONS: Operation[] = ['select', 'insert', 'update', 'delete'];

export interface Policy {
  name: string;
  operation: Operation | 'all';
  roles: string[];
  using?: JsonObject;
  check?: JsonObject;
  /** Makes it a field policy, which limits fields instead of documents. */
  fields?: string[];
  kind: 'permissive' | 'restrictive';
  enabled: boolean;
}

export interface Warning {
  code: string;
  message: string;
}

export interface Template {
  name: string;
  title: string;
  description: string;
  policies: Partial<Policy>[];
}

export interface Trial {
  allowed: boolean;
  items: {
    id?: string;
    allowed: boolean;
    /** What a request for it gets. */
    status: number;
    reason: string;
    deciding: {
      policy: string;
      kind: string;
      holds: boolean;
      clause?: JsonObject;
      unmet?: string;
      sql?: string;
    }[];
  }[];
  warnings?: Warning[];
}

const path = (collection: string, policy?: string) =>
  `/admin/collections/${step(collection)}/policies${policy === undefined ? '' : `/${step(policy)}`}`;

export const policies = (collection: string) =>
  queryOptions({
    queryKey: ['policies', collection],
    queryFn: async ({ signal }) => {
      const page = await exchange<{ items: Policy[] }>(
        'GET',
        path(collection),
        undefined,
        {},
        signal,
      );
      return page.items;
    },
  });

/** Creates a policy, or replaces the one with the name `former`. Returns what is doubtful about it. */
export async function savePolicy(
  collection: string,
  policy: JsonObject,
  former?: string,
): Promise<Warning[]> {
  const { value } =
    former === undefined
      ? await write<{ warnings?: Warning[] }>('POST', path(collection), policy)
      : await write<{ warnings?: Warning[] }>('PUT', path(collection, former), policy);
  return value?.warnings ?? [];
}

export const changePolicy = (collection: string, name: string, change: JsonObject) =>
  write('PATCH', path(collection, name), change);

export const dropPolicy = (collection: string, name: string) =>
  write('DELETE', path(collection, name));

export const tryPolicies = (wanted: JsonObject) =>
  exchange<Trial>('POST', '/admin/policies/test', wanted);

const hasPredicate = (filter: Json): boolean =>
  Array.isArray(filter)
    ? filter.some(hasPredicate)
    : isObject(filter) && ('$sql' in filter || Object.values(filter).some(hasPredicate));

/** The filter that policies add for this caller: null for none, false if nothing can be read. */
export async function readableBy(
  collection: string,
  caller: Json,
): Promise<JsonObject | null | false> {
  const from = `/api/${step(collection)}/explain`;
  const { policy = null } = await exchange<{ policy?: JsonObject | false }>('POST', from, {
    caller,
  });
  // Queries cannot use predicates, and omitting one would show too many documents.
  if (hasPredicate(policy))
    throw new Error(
      'A policy of this user has a SQL predicate. Use “Run as user” in the SQL editor instead.',
    );
  return policy;
}

/** Roles that a grid shows: those that everybody has, and those that policies name. */
export function rolesOf(all: Policy[]): string[] {
  return [...new Set(['anon', 'authenticated', ...all.flatMap(({ roles }) => roles)])];
}

const isEverything = (filter: Json | undefined) =>
  isObject(filter) && Object.keys(filter).length === 0;

export interface Right {
  /** `all` documents, `some` of them, or none. */
  open: 'all' | 'some' | 'none';
  policies: string[];
}

/** What a role may do. Users with a role of their own are `authenticated` as well. */
export function rightOf(all: Policy[], role: string, operation: Operation): Right {
  const own = role === 'anon' ? [role] : [role, 'authenticated'];
  if (role === 'authenticated') own.push('authenticated-only');
  const bound = all.filter(
    (policy) =>
      policy.enabled &&
      !policy.fields &&
      [operation, 'all'].includes(policy.operation) &&
      policy.roles.some((one) => own.includes(one)),
  );
  const [opening, closing] = [
    bound.filter(({ kind }) => kind === 'permissive'),
    bound.filter(({ kind }) => kind === 'restrictive'),
  ];
  const whole = ({ using, check }: Policy) =>
    isEverything(using ?? check) && (!check || isEverything(check));
  const open =
    opening.length === 0 ? 'none' : opening.some(whole) && closing.every(whole) ? 'all' : 'some';
  return { open, policies: (open === 'none' ? [] : bound).map(({ name }) => name) };
}
