// Detects that the cluster was restored from a backup, and reports the writes that it lost.
//
// The versions that a comparison replaces are first saved as candidates. When it ends, the copy
// shows how far the backup reached, and only candidates written after that become problems.
import { appliedAll, changedFields, type StoredDocument } from './merge';
import type { Reason } from './server';
import type { CopyState, Store } from './store';

/** A restore skips at least 2^32 revisions. Half of that separates it from ordinary writes. */
const RESTORE_GAP = 2 ** 31;
/** The prefix of the candidates' keys in the `state` table. */
const CANDIDATE_PREFIX = 'replaced:';

export const SERVER_RESTORED: Reason = {
  code: 'server_restored',
  detail: 'the server was restored from a backup that may predate this version',
  status: 409,
};

/** A version that the server had before the restore. A null `document` is a deletion. */
interface ReplacedVersion {
  id: string;
  document: StoredDocument | null;
  revision: number;
}

const isBeforeGap = (revision: number, current: number) => current - revision > RESTORE_GAP;

/** Whether a cluster that reported `revision` earlier and `current` now was restored in between. */
export function isRestoredSince(revision: number, current: number): boolean {
  return current < revision || isBeforeGap(revision, current);
}

/** Whether a change was accepted before a restore and has not been pulled since. */
export async function hasOrphanedChanges(store: Store, current: number): Promise<boolean> {
  // A second restore of a backup can continue at a lower revision than the first.
  const orphaned = store.changes.filter(
    ({ accepted }) => Math.abs(current - (accepted ?? current)) > RESTORE_GAP,
  );
  return (await orphaned.count()) > 0;
}

/** The last version that the copy has from the server, without local changes. */
async function readServerVersion(store: Store, id: string): Promise<StoredDocument | null> {
  const base = await store.bases.get(id);
  return base ? base.document : ((await store.documents.get(id)) ?? null);
}

function saveCandidate(store: Store, value: ReplacedVersion): Promise<string> {
  return store.state.put({ key: CANDIDATE_PREFIX + value.id, value });
}

/**
 * Turns changes that were accepted before the restore into candidates, because no pull will confirm
 * them. Their documents get revision 0, so that the comparison fetches or removes them.
 */
export async function saveOrphanedChanges(store: Store, current: number): Promise<void> {
  for (const change of await store.changes.toArray()) {
    const { accepted, operations } = change;
    if (accepted === undefined || !isRestoredSince(accepted, current)) continue;
    for (const id of new Set(operations.map((operation) => operation.id))) {
      const own = operations.filter((operation) => operation.id === id);
      const document = appliedAll(await readServerVersion(store, id), own);
      await saveCandidate(store, { id, document, revision: accepted });
      await store.bases.put({ id, document: document && { ...document, _revision: 0 } });
    }
    await store.changes.delete(change.number);
    await store.showRemaining([change]);
  }
}

/** Saves the local versions that `documents` and `removed`, read at `current`, are to replace. */
export async function saveReplacedVersions(
  store: Store,
  { since = 0, sinceMs = 0 }: CopyState,
  documents: StoredDocument[],
  removed: string[],
  current: number,
): Promise<void> {
  const incoming = new Map(documents.map((document) => [document.id, document]));
  for (const id of [...incoming.keys(), ...removed]) {
    if (await store.state.get(CANDIDATE_PREFIX + id)) continue;
    const [document, theirs] = [await readServerVersion(store, id), incoming.get(id)];
    if (document) {
      const revision = document._revision ?? 0;
      if (revision <= since || isRestoredSince(revision, current))
        await saveCandidate(store, { id, document, revision });
    } else if (theirs) {
      // It existed at the last pull and the copy does not have it, so it had been deleted.
      const createdMs = Date.parse(String(theirs._created_at));
      const revision = theirs._revision ?? 0;
      if ((revision <= since && isBeforeGap(revision, current)) || createdMs <= sinceMs)
        await saveCandidate(store, { id, document: null, revision: since });
    }
  }
}

/** After a comparison, moves the candidates that the backup may not contain to the problems. */
export async function reportLostVersions(store: Store, current: number): Promise<void> {
  const candidates = await store.state.where('key').startsWith(CANDIDATE_PREFIX).toArray();
  if (candidates.length === 0) return;
  // The backup contains every write up to the newest one that survived.
  let survived = 0;
  for (const [, revision] of await store.serverVersions())
    if (isBeforeGap(revision, current)) survived = Math.max(survived, revision);
  for (const { key, value } of candidates) {
    const { id, document: mine, revision } = value as ReplacedVersion;
    await store.state.delete(key);
    const theirs = await readServerVersion(store, id);
    const fields = mine && theirs ? [...changedFields(theirs, mine)] : [];
    const isSame = mine && theirs ? fields.length === 0 : mine === theirs;
    if (isSame || revision <= survived) continue;
    const lost = { id, fields, mine, theirs, reason: SERVER_RESTORED };
    await store.problems.add({ kind: 'conflict', kept: 'theirs', ...lost });
  }
}
