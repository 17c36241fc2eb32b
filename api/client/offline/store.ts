// The copy in the browser's database: Dexie keeps it, and tells all tabs what changes.
import Dexie, { type Collection, type Table } from 'dexie';
import { findFollowUps, squashOperations } from './combine';
import {
  appliedAll,
  type Clash,
  type Decision,
  isEqual,
  type Operation,
  rebase,
  type Side,
  type StoredDocument,
  withoutUnchanged,
  writtenFields,
} from './merge';
import { compareIds, type Version } from './ranges';
import type { ReadVersion } from './read-versions';
import { type PushAnswer, REFERENCE_VIOLATION, type Reason } from './server';

/** Operations that belong together: one transaction at the server. */
export interface Change {
  number: number;
  /** Drawn for this change alone: by it the server knows a change that comes again. */
  key: string;
  changedAt: number;
  operations: Operation[];
  /** The revision at which the server has it. It is kept until the copy has come so far. */
  accepted?: number;
  /** Its position among the changes of all copies. Older clients did not store it. */
  order?: number;
  /** If it replaces a rejected change and its follow-ups: those, and why the first was rejected. */
  combined?: { parts: ChangePart[]; reason: Reason };
}

/** Dexie's types do not allow a record type to contain itself. */
type ChangePart = Pick<Change, 'number' | 'key' | 'changedAt' | 'operations' | 'order'>;

/** An operation of the app, with the version that the app had read before. */
export type LocalEdit = Operation & { read?: ReadVersion };

/** Separates changes that are made within one millisecond. */
const ORDER_STEP_MS = 0.001;
/** The highest order that this tab has seen. It never decreases, even if the clock does. */
let latestOrder = 0;

export const orderOf = ({ order, changedAt }: Change): number => order ?? changedAt;

/** Something that did not become what the server has, until the app has settled it. */
export interface StoredProblem extends Partial<Pick<Decision, 'kept'>> {
  number: number;
  kind: 'conflict' | 'refused';
  id: string;
  fields: string[];
  mine: StoredDocument | null;
  theirs: StoredDocument | null;
  reason?: Reason;
}

/** How far the copy has come. */
export interface CopyState {
  /** The name under which the server knows this copy. */
  client: string;
  /** The key of the last change that the server has accepted under this name. */
  accepted: string | null;
  /** The copy has everything up to this revision, once it is complete. */
  since?: number;
  /** The cluster's time at the last pull of changes. Older clients did not store it. */
  sinceMs?: number;
  access?: string;
  isComplete: boolean;
  /** The first copy goes on behind this id. */
  after?: string;
  /** Drawn by the last tab that has begun to compare the copy. */
  comparison?: string;
}

/** 32 hex digits. `crypto.randomUUID` is missing on pages without HTTPS. */
export function drawnName(): string {
  const drawn = crypto.getRandomValues(new Uint8Array(16));
  return [...drawn].map((byte) => byte.toString(16).padStart(2, '0')).join('');
}

export class Store extends Dexie {
  /** Documents as the app sees them. */
  declare documents: Table<StoredDocument, string>;
  /** Of documents that this client has changed: the version that the server has. */
  declare bases: Table<{ id: string; document: StoredDocument | null }, string>;
  declare changes: Table<Change, number, Omit<Change, 'number'>>;
  declare problems: Table<StoredProblem, number, Omit<StoredProblem, 'number'>>;
  declare state: Table<{ key: string; value: unknown }, string>;
  /** How far this device's clock is ahead of the cluster's, milliseconds. */
  clockAheadMs = 0;

  constructor(name: string) {
    super(name);
    this.version(1).stores({
      documents: 'id',
      bases: 'id',
      changes: '++number,&key',
      problems: '++number',
      state: 'key',
    });
  }

  /** Runs `work` in one transaction over all tables. */
  all<R>(work: () => Promise<R>): Promise<R> {
    return this.transaction('rw', this.tables, work);
  }

  async copy(): Promise<CopyState> {
    return this.all(async () => {
      const found = await this.state.get('copy');
      if (found) return found.value as CopyState;
      const copy: CopyState = { client: drawnName(), accepted: null, isComplete: false };
      await this.state.put({ key: 'copy', value: copy });
      return copy;
    });
  }

  advance(progress: Partial<CopyState>): Promise<void> {
    return this.all(async () => {
      await this.state.put({ key: 'copy', value: { ...(await this.copy()), ...progress } });
    });
  }

  /**
   * Takes an answer that follows the copy as it was at `from`. False: another tab has brought it
   * elsewhere meanwhile, and the answer may have older versions than the copy.
   */
  takeFrom(from: CopyState, work: () => Promise<void>): Promise<boolean> {
    return this.all(async () => {
      const now = await this.copy();
      const places = ['since', 'access', 'after', 'comparison'] as const;
      const isSame = places.every((place) => now[place] === from[place]);
      if (isSame) await work();
      return isSame;
    });
  }

  /** Notes what the server has done of the changes that were sent under the name `client`. */
  accept(client: string, { results, accepted }: PushAnswer): Promise<void> {
    return this.all(async () => {
      for (const { key, revision, ids = {} } of results) {
        if (revision === undefined) continue;
        await this.changes.where('key').equals(key).modify({ accepted: revision });
        for (const [drawn, given] of Object.entries(ids)) await this.renumber(drawn, given);
      }
      if ((await this.copy()).client === client) await this.advance({ accepted });
    });
  }

  /** The id that a document has now: the server may have numbered it. */
  async currentId(id: string): Promise<string> {
    return ((await this.state.get(`id:${id}`))?.value as string | undefined) ?? id;
  }

  /** Goes on with a new document under the id that the server has given to it. */
  private async renumber(drawn: string, given: string): Promise<void> {
    // A repeated answer, or another tab's.
    if ((await this.currentId(drawn)) === given) return;
    await this.state.put({ key: `id:${drawn}`, value: given });
    // Another tab may have pulled it before.
    const known = await this.bases.get(given);
    const base = known ? known.document : ((await this.documents.get(given)) ?? null);
    const open: Operation[] = [];
    for (const change of await this.changes.toArray()) {
      const isInBase = base !== null && change.accepted !== undefined;
      const operations = change.operations
        .filter(({ id, kind }) => !(isInBase && id === drawn && kind === 'insert'))
        .map((operation) => (operation.id === drawn ? { ...operation, id: given } : operation));
      open.push(...operations.filter(({ id }) => id === given));
      if (change.operations.some(({ id }) => id === drawn))
        await this.changes.put({ ...change, operations });
    }
    await this.bases.delete(drawn);
    await this.documents.delete(drawn);
    if (open.length > 0) await this.bases.put({ id: given, document: base });
    await this.show(given, appliedAll(base, open));
  }

  /**
   * Draws a new name: another device pushes under that of `former`, as after this one was restored
   * from a backup. Nothing is to be done if another tab has heard of the server since.
   */
  rename(former: CopyState): Promise<void> {
    return this.all(async () => {
      const { client, accepted } = await this.copy();
      if (client === former.client && accepted === former.accepted)
        await this.advance({ client: drawnName(), accepted: null });
    });
  }

  /** Changes that the server does not have yet, in their order. */
  unsent(): Collection<Change, number, Omit<Change, 'number'>> {
    return this.changes.filter(({ accepted }) => accepted === undefined);
  }

  async firstUnsentOrder(): Promise<number | undefined> {
    const first = await this.unsent().first();
    return first && orderOf(first);
  }

  /** The highest order of an unsent change. New changes of any copy are ordered after it. */
  async lastUnsentOrder(): Promise<number | undefined> {
    let last: number | undefined;
    await this.unsent().each((change) => {
      last = Math.max(last ?? 0, orderOf(change));
    });
    latestOrder = Math.max(latestOrder, last ?? 0);
    return last;
  }

  /** The documents that the copy has from the server, in the server's order. */
  async serverVersions(): Promise<Version[]> {
    const versions = new Map<string, number>();
    await this.documents.each(({ id, _revision }) => versions.set(id, _revision ?? 0));
    await this.bases.each(({ id, document }) => {
      if (document) versions.set(id, document._revision ?? 0);
      else versions.delete(id);
    });
    return [...versions].sort(([one], [other]) => compareIds(one, other));
  }

  /** Forgets everything. Fails while there are unsent changes, unless `force`. */
  empty(force: boolean): Promise<void> {
    return this.all(async () => {
      const unsent = await this.unsent().count();
      const changes = unsent === 1 ? '1 change is' : `${unsent} changes are`;
      if (unsent > 0 && !force)
        throw new Error(`${changes} not synced; call sync() first, or clear({ force: true })`);
      for (const table of this.tables) await table.clear();
    });
  }

  private async show(id: string, document: StoredDocument | null): Promise<void> {
    if (document) await this.documents.put(document);
    else await this.documents.delete(id);
  }

  /** Applies and queues a local change. Returns its operations, without unchanged fields. */
  edit(wanted: LocalEdit[], decide?: (clash: Clash) => Side): Promise<Operation[]> {
    latestOrder = Math.max(Date.now(), latestOrder + ORDER_STEP_MS);
    const order = latestOrder;
    return this.all(async () => {
      const operations: Operation[] = [];
      for (const { read, ...named } of wanted) {
        const id = await this.currentId(named.id);
        const shown = (await this.documents.get(id)) ?? null;
        if (named.kind === 'insert' && shown) throw new Error(`document "${id}" already exists`);
        if (named.kind === 'update' && !shown) throw new Error(`document "${id}" not found`);
        let operation: Operation | null = { ...named, id };
        if (shown && read && read.revision !== shown._revision)
          operation = await this.rebaseStaleSave(operation, read, shown, decide);
        if (shown && operation) operation = withoutUnchanged(operation, shown);
        if (!operation) continue;
        operations.push(operation);
        if (!(await this.bases.get(id))) await this.bases.put({ id, document: shown });
        await this.show(id, appliedAll(shown, [operation]));
      }
      if (operations.length > 0)
        await this.changes.add({ key: drawnName(), changedAt: Date.now(), order, operations });
      return operations;
    });
  }

  /** Merges a save of an earlier version with what has been pulled since. */
  private async rebaseStaleSave(
    operation: Operation,
    read: ReadVersion,
    shown: StoredDocument,
    decide?: (clash: Clash) => Side,
  ): Promise<Operation | null> {
    // NaN equals no value: without the base version, every field that differs is a conflict.
    const unknown = Object.fromEntries(writtenFields(operation).map((name) => [name, Number.NaN]));
    const base = read.document ?? { ...shown, ...unknown };
    // The save is later than the version that the copy already has, whatever the clock says.
    const shownAt = Date.parse(shown._updated_at ?? '') || 0;
    const changedAt = Math.max(Date.now() - this.clockAheadMs, shownAt + 1);
    const moved = rebase(shown.id, [base, shown], [operation], changedAt, decide);
    if (moved.decision) await this.reportConflict(moved.decision);
    return moved.operations[0] ?? null;
  }

  private async reportConflict({ id, fields, mine, theirs, kept }: Decision): Promise<void> {
    await this.problems.add({ kind: 'conflict', id, fields, mine, theirs, kept });
  }

  /**
   * Takes what the server had at `revision`. Changes that it does not have yet are moved on top.
   * Older versions than the copy's are passed over: the first copy is ahead of the changes after it.
   * After a comparison they are not: a restore returns documents to earlier revisions.
   */
  receive(
    documents: StoredDocument[],
    removed: string[],
    revision: number,
    decide?: (clash: Clash) => Side,
    isCompared = false,
  ): Promise<void> {
    const isOlder = (at: number, document?: StoredDocument | null) =>
      !isCompared && (document?._revision ?? 0) > at;
    return this.all(async () => {
      const changes = await this.changes.toArray();
      const changed = new Set(changes.flatMap(({ operations }) => operations.map(({ id }) => id)));
      const plain = documents.filter(({ id }) => !changed.has(id));
      const known = await this.documents.bulkGet(plain.map(({ id }) => id));
      const news = plain.filter(({ _revision }, at) => !isOlder(_revision ?? 0, known[at]));
      await this.documents.bulkPut(news);
      const gone = await this.documents.bulkGet(removed.filter((id) => !changed.has(id)));
      const former = gone.filter((document) => document !== undefined);
      const deleted = former.filter((document) => !isOlder(revision, document));
      await this.documents.bulkDelete(deleted.map(({ id }) => id));
      const theirs = new Map<string, StoredDocument | null>(removed.map((id) => [id, null]));
      for (const document of documents) theirs.set(document.id, document);
      for (const [id, document] of theirs) {
        const at = document?._revision ?? revision;
        const before = (await this.bases.get(id))?.document ?? null;
        if (changed.has(id) && !isOlder(at, before))
          await this.move(id, [before, document], revision, changes, decide);
      }
    });
  }

  private async move(
    id: string,
    [before, theirs]: [StoredDocument | null, StoredDocument | null],
    revision: number,
    changes: Change[],
    decide?: (clash: Clash) => Side,
  ): Promise<void> {
    const has = ({ accepted }: Change) => accepted !== undefined && accepted <= revision;
    const of = (some: Change[]) =>
      some.flatMap(({ operations }) => operations.filter((operation) => operation.id === id));
    const rest = changes.filter((change) => !has(change));
    const base = appliedAll(before, of(changes.filter(has)));
    const times = rest.filter((change) => of([change]).length).map((change) => change.changedAt);
    const changedAt = Math.max(0, ...times) - this.clockAheadMs;
    const moved = rebase(id, [base, theirs], of(rest), changedAt, decide);

    const operations = [...moved.operations];
    for (const change of rest) {
      const next = change.operations.flatMap((operation) =>
        operation.id === id ? (operations.shift() ?? []) : operation,
      );
      // The original parts have not been rebased.
      if (!isEqual(change.operations, next)) delete change.combined;
      change.operations = next;
      if (next.length > 0 || change.accepted) await this.changes.put(change);
      else await this.changes.delete(change.number);
    }
    // With the last change of a document goes its other version.
    if (of(changes).length > 0) await this.bases.put({ id, document: theirs });
    else await this.bases.delete(id);
    await this.show(id, appliedAll(theirs, of(rest)));
    if (moved.decision) await this.reportConflict(moved.decision);
  }

  /** Forgets accepted changes that the copy has from the server by now. */
  forgetAccepted(since: number): Promise<void> {
    return this.all(async () => {
      const done = await this.changes
        .filter(({ accepted }) => (accepted ?? Infinity) <= since)
        .toArray();
      await this.changes.bulkDelete(done.map(({ number }) => number));
      await this.showRemaining(done);
    });
  }

  /**
   * Handles a change that the server has rejected. If later changes write the same documents, their
   * final state is tried first. Otherwise the change is reverted and kept for the app.
   */
  refuse(number: number, reason: Reason): Promise<void> {
    return this.all(async () => {
      const change = await this.changes.get(number);
      // Nothing was left of it, or another tab has sent it again with more luck.
      if (!change || change.accepted !== undefined) return;
      if (change.combined) return this.postponeOrSplit(change, change.combined, reason);
      const later = (await this.unsent().toArray()).filter((other) => other.number > number);
      const followUps = findFollowUps(change, later);
      if (followUps.length > 0) await this.combine(change, followUps, reason);
      else await this.revert(change, reason);
    });
  }

  private async combine(rejected: Change, followUps: Change[], reason: Reason): Promise<void> {
    const parts = [rejected, ...followUps];
    const all = parts.flatMap((part) => part.operations);
    const operations = squashOperations(all);
    const ids = new Set(operations.map(({ id }) => id));
    // A document that was inserted and deleted loses its base, so its parts cannot be requeued.
    const combined = all.every(({ id }) => ids.has(id)) ? { parts, reason } : undefined;
    const changedAt = parts.reduce((latest, part) => Math.max(latest, part.changedAt), 0);
    await this.changes.bulkDelete(parts.map(({ number }) => number));
    if (operations.length > 0) {
      // A deletion can cascade, so it must not overtake the changes that were made before it.
      const hasDeletion = operations.some(({ kind }) => kind === 'delete');
      const replaced = (hasDeletion && followUps.at(-1)) || rejected;
      const position = { number: replaced.number, order: orderOf(replaced) };
      const change = { ...position, key: drawnName(), changedAt, operations, combined };
      await this.changes.put(change);
    }
    await this.showRemaining(parts);
  }

  /** Handles a combined change whose final state was rejected too. */
  private async postponeOrSplit(
    change: Change,
    { parts, reason: firstReason }: NonNullable<Change['combined']>,
    reason: Reason,
  ): Promise<void> {
    const [first = change, last = change] = [parts[0], parts.at(-1)];
    await this.changes.delete(change.number);
    if (reason.code === REFERENCE_VIOLATION && change.number !== last.number) {
      // A follow-up may reference a document that was created in another collection in between.
      const postponed = { ...change, number: last.number, order: orderOf(last) };
      await this.changes.put(postponed);
      return;
    }
    // The follow-ups may be valid without the first change.
    await this.changes.bulkPut(parts);
    await this.revert(first, firstReason);
  }

  private async revert(change: Change, reason: Reason): Promise<void> {
    for (const id of new Set(change.operations.map((operation) => operation.id))) {
      const base = (await this.bases.get(id))?.document ?? null;
      const own = change.operations.filter((operation) => operation.id === id);
      const fields = own.flatMap(writtenFields);
      // Of a change to a document that is gone, its fields are left.
      const mine = (await this.documents.get(id)) ?? appliedAll(base ?? { id }, own);
      await this.problems.add({ kind: 'refused', id, fields, mine, theirs: base, reason });
    }
    await this.changes.delete(change.number);
    await this.showRemaining([change]);
  }

  /** Shows documents as the server has them, with what is left of this client's changes. */
  async showRemaining(former: Change[]): Promise<void> {
    const changes = await this.changes.toArray();
    for (const id of new Set(former.flatMap(({ operations }) => operations.map(({ id }) => id)))) {
      const base = (await this.bases.get(id))?.document ?? null;
      const open = changes.flatMap(({ operations }) =>
        operations.filter((operation) => operation.id === id),
      );
      await this.show(id, appliedAll(base, open));
      if (open.length === 0) await this.bases.delete(id);
    }
  }
}
