/** How the cluster is shown, to all who use it, and the read-only lock of this browser. */
import { useLocalStorage } from '@mantine/hooks';
import { queryOptions, useQuery, useQueryClient } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { read, write } from '../api/request';
import type { Area } from '../api/rights';
import { failed } from '../ui/notify';

export interface ClusterLook {
  name: string;
  color: string;
}

const PATH = '/admin/settings/dashboard';
const NONE: ClusterLook = { name: '', color: '' };

const look = queryOptions({
  queryKey: ['look'],
  queryFn: ({ signal }) => read<ClusterLook>(PATH, signal),
  staleTime: 60_000,
});

/** The name and colour of the cluster, and their change for those who may make it. */
export function useLook(): [ClusterLook, ((look: ClusterLook) => Promise<void>) | undefined] {
  const client = useQueryClient();
  const editable = useEditable('settings');
  const { data = NONE } = useQuery(look);
  async function save(to: ClusterLook) {
    client.setQueryData(look.queryKey, to);
    try {
      await write('PUT', PATH, { ...to });
    } catch (error) {
      failed(error, 'Could not save');
      await client.invalidateQueries({ queryKey: look.queryKey });
    }
  }
  return [data, editable ? save : undefined];
}

/** With the lock on, pages offer nothing that changes data. */
export function useLock(): [boolean, (locked: boolean) => void] {
  const [locked, setLocked] = useLocalStorage({ key: 'aerodb.lock', defaultValue: false });
  return [locked, setLocked];
}

/** Whether pages offer changes in an area: the lock is off, and the admin's role covers them. */
export function useEditable(area: Area): boolean {
  const [locked] = useLock();
  return useAccess(area) === 'write' && !locked;
}
