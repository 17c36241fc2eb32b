/** How far a new cluster has come. */
import { useQuery } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { collections } from '../api/queries';
import { type Key, keys } from '../keys/keys';
import { admins, users } from '../users/users';

export const STEPS = ['collection', 'users', 'app', 'colleague'] as const;
export type StepName = (typeof STEPS)[number];

export const STEP_TITLES: Record<StepName, string> = {
  collection: 'Create a collection, or import a file',
  users: 'Set up authentication',
  app: 'Build an app',
  colleague: 'Invite a colleague',
};

export interface Progress {
  collections: unknown[] | undefined;
  /** The first users of the list. */
  users: { role: string }[] | undefined;
  admins: unknown[] | undefined;
  keys: Pick<Key, 'kind' | 'last_used_at'>[] | undefined;
}

/** The steps that are done. What an admin may not read counts as open. */
export function doneSteps({ collections, users, admins, keys }: Progress): StepName[] {
  const done: Record<StepName, boolean | undefined> = {
    collection: collections && collections.length > 0,
    users: users?.some(({ role }) => role !== 'admin'),
    app: keys?.some(({ kind, last_used_at }) => kind === 'publishable' && !!last_used_at),
    colleague: admins && admins.length > 1,
  };
  return STEPS.filter((name) => done[name]);
}

/** The steps that are done in this cluster, once that is known. */
export function useDoneSteps(): StepName[] | undefined {
  const readsUsers = useAccess('users') !== 'none';
  const readsKeys = useAccess('settings') !== 'none';
  const found = {
    collections: useQuery(collections),
    users: useQuery({ ...users('', 1), enabled: readsUsers }),
    admins: useQuery({ ...admins, enabled: readsUsers }),
    keys: useQuery({ ...keys, enabled: readsKeys }),
  };
  const isLoading = Object.values(found).some((query) => query.isLoading && !query.isFetched);
  if (isLoading || !found.collections.data) return undefined;
  return doneSteps({
    collections: found.collections.data,
    users: found.users.data?.users,
    admins: found.admins.data,
    keys: found.keys.data,
  });
}
