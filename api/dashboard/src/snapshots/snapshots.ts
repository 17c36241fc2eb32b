/** Snapshots, in what they differ from now, and restores from them. */
import { queryOptions } from '@tanstack/react-query';
import { exchange, patiently, read, step } from '../api/request';
import { plural } from '../ui/format';

export interface Snapshot {
  name: string;
  revision: number;
  created_at: string;
  made_by: string;
  /** What it was made before, if the cluster made it by itself. */
  before: string | null;
  until: string | null;
  collections: string[];
  bytes: number;
}

export interface CollectionDifferences {
  name: string;
  exists: boolean;
  added: number;
  changed: number;
  deleted: number;
  settings: string[];
  columns: { name: string; change: string; to: string | null }[];
}

interface RestoreJob {
  id: string;
  state: 'checking' | 'writing' | 'reverting' | 'done' | 'refused';
  undo: string;
  problems: { collection: string; id: string; message: string }[];
  problem_count: number;
  warnings: string[];
}

const PATH = '/admin/snapshots';
/** How often a restore is asked how far it is. */
const ASK_EVERY_MS = 300;

export const snapshots = queryOptions({
  queryKey: ['snapshots'],
  queryFn: async ({ signal }) => (await read<{ items: Snapshot[] }>(PATH, signal)).items,
  refetchInterval: 30_000,
});

export const differences = (name: string) =>
  queryOptions({
    queryKey: ['snapshots', name, 'differences'],
    queryFn: async ({ signal }) => {
      const path = `${PATH}/${step(name)}/differences`;
      return (await read<{ collections: CollectionDifferences[] }>(path, signal)).collections;
    },
  });

export const create = (name: string) => exchange('POST', PATH, { name });

export const remove = (name: string) => exchange('DELETE', `${PATH}/${step(name)}`);

/** Brings collections back, and waits until that is done. Returns the warnings. */
export async function restore(name: string, collections: string[]): Promise<string[]> {
  const path = `${PATH}/${step(name)}/restore`;
  let job = await exchange<RestoreJob>('POST', path, { collections });
  while (job.state !== 'done' && job.state !== 'refused') {
    await new Promise((resolve) => setTimeout(resolve, ASK_EVERY_MS));
    const path = `/admin/restores/${step(job.id)}`;
    // It goes on while the cluster elects a leader.
    job = await patiently(() => read<RestoreJob>(path));
  }
  if (job.state === 'refused') {
    const [first] = job.problems;
    const place = first && [first.collection, first.id].filter(Boolean).join(' ');
    const example = first ? `, for example ${place}: ${first.message}` : '';
    throw new Error(`${plural(job.problem_count, 'document')} cannot be restored${example}`);
  }
  return job.warnings;
}
