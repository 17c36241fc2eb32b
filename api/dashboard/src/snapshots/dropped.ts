/** Collections that are gone, and the snapshots that still have them. */
import type { Snapshot } from './snapshots';

export interface Dropped {
  collection: string;
  /** The newest snapshot that has it. */
  snapshot: Snapshot;
}

/** What can come back, the last one that was dropped first. `present` are the collections of now. */
export function dropped(snapshots: Snapshot[], present: string[]): Dropped[] {
  const newest = snapshots.toSorted((a, b) => b.revision - a.revision);
  // Those of the system, such as the files, are never dropped and in no list of collections.
  const isGone = (name: string) => !name.startsWith('_') && !present.includes(name);
  const found = new Map<string, Snapshot>();
  for (const snapshot of newest)
    for (const collection of snapshot.collections)
      if (isGone(collection) && !found.has(collection)) found.set(collection, snapshot);
  return [...found].map(([collection, snapshot]) => ({ collection, snapshot }));
}
