/** Users, as operators see them. */
import { keepPreviousData, queryOptions } from '@tanstack/react-query';
import { type Factor, verified } from '../api/account';
import { equal, type JsonObject, parse } from '../api/json';
import { exchange, send, step, url, write } from '../api/request';
import type { OperatorRole } from '../api/rights';

export interface User {
  id: string;
  email: string;
  role: string;
  /** Of an admin; without one it is an owner. */
  operator_role?: OperatorRole;
  created_at: string;
  updated_at: string;
  last_sign_in_at?: string;
  email_confirmed_at?: string;
  invited_at?: string;
  banned_until?: string;
  deleted_at?: string;
  is_anonymous: boolean;
  app_metadata: JsonObject;
  user_metadata: JsonObject;
  identities: { provider: string; identity_id: string }[];
  factors?: Factor[];
}

export interface SignInSession {
  id: string;
  started_at: string;
  refreshed_at: string;
  expires_at: string;
  aal: string;
  user_agent: string;
}

/** Users on a page of the list. */
export const PAGE = 50;
/** Admins that are read at once. */
const ADMINS_MAX = 1_000;

const PATH = '/auth/v1/admin/users';
export const userPath = (id: string) => `${PATH}/${step(id)}`;

export const users = (search: string, page: number, role = '') =>
  queryOptions({
    queryKey: ['users', 'list', search, page, role],
    queryFn: async ({ signal }) => {
      const from = url(PATH, { filter: search, role, page, per_page: PAGE });
      const response = await send(from, { signal });
      const { users } = parse(await response.text()) as unknown as { users: User[] };
      return { users, total: Number(response.headers.get('X-Total-Count')) };
    },
    placeholderData: keepPreviousData,
    refetchInterval: 10_000,
  });

/** Admins who can sign in. */
export const admins = queryOptions({
  queryKey: ['users', 'admins'],
  queryFn: async ({ signal }) => {
    const from = url(PATH, { role: 'admin', per_page: ADMINS_MAX });
    const { users } = await exchange<{ users: User[] }>('GET', from, undefined, {}, signal);
    return users.filter((user) => user.role === 'admin' && !user.deleted_at && !isBanned(user));
  },
});

export const user = (id: string) =>
  queryOptions({
    queryKey: ['users', id],
    queryFn: ({ signal }) => exchange<User>('GET', userPath(id), undefined, {}, signal),
  });

export const sessions = (id: string) =>
  queryOptions({
    queryKey: ['users', id, 'sessions'],
    queryFn: async ({ signal }) =>
      (
        await exchange<{ items: SignInSession[] }>(
          'GET',
          `${userPath(id)}/sessions`,
          undefined,
          {},
          signal,
        )
      ).items,
  });

export const createUser = (body: JsonObject) => write<User>('POST', PATH, body);
export const changeUser = (id: string, body: JsonObject) => write<User>('PUT', userPath(id), body);

/** What changes metadata from one value to another: members that are gone are sent as null. */
export function metadataChange(from: JsonObject, to: JsonObject): JsonObject {
  const changed = Object.entries(to).filter(([name, value]) => !equal(value, from[name]));
  const gone = Object.keys(from).filter((name) => !Object.hasOwn(to, name));
  return {
    ...Object.fromEntries(changed),
    ...Object.fromEntries(gone.map((name) => [name, null])),
  };
}

/** The name under which a user is listed. */
export function nameOf(user: User): string {
  if (user.email) return user.email;
  const name = user.user_metadata.full_name ?? user.user_metadata.name;
  if (typeof name === 'string' && name) return name;
  return user.is_anonymous ? 'Anonymous user' : user.id;
}

export const hasFactor = (user: User): boolean => verified(user.factors).length > 0;

/** The role in the list; that of an admin says what it covers. */
export const roleOf = (user: User): string =>
  user.role === 'admin' && user.operator_role ? `admin, ${user.operator_role}` : user.role;

/** What changes roles from those of `user`, or what gives them to a new one. */
export function roleChange(
  user: Pick<User, 'role' | 'operator_role'> | undefined,
  role: string,
  operator: OperatorRole,
): JsonObject {
  const was = user?.role === 'admin' ? (user.operator_role ?? 'owner') : undefined;
  if (role === 'admin' && operator !== was) return { role, operator_role: operator };
  return role === user?.role ? {} : { role };
}

export const isBanned = (user: User): boolean =>
  user.banned_until !== undefined && Date.parse(user.banned_until) > Date.now();
