// Exchanges changes between the copy and the server.
import type { Clash, Fields, Side, StoredDocument } from './merge';
import { TaskMutex } from './mutex';
import { compareIds, ranges, type Version } from './ranges';
import {
  hasOrphanedChanges,
  isRestoredSince,
  reportLostVersions,
  saveOrphanedChanges,
  saveReplacedVersions,
} from './restore';
import {
  type PullAnswer,
  type PushAnswer,
  REFERENCE_VIOLATION,
  type Reason,
  type Server,
  ServerError,
  UNKNOWN_CODE,
  type WireChange,
} from './server';
import { drawnName, orderOf, type Store } from './store';

/** Changes and characters of one push; the server takes 100 changes. */
const PUSH_CHANGES = 50;
const PUSH_CHARS = 500_000;
/** Documents that are asked for by id at a time. */
const FETCH_DOCUMENTS = 500;
/** How often one exchange begins again because others were faster. */
const ROUNDS_MAX = 20;
/** In place of a digest of what the user may see: it has the server ask for a comparison. */
const UNKNOWN_ACCESS = '';
/** The part of an access digest that stands for the readable fields. */
const fieldsOf = (access = UNKNOWN_ACCESS) => access.split('.')[1];
/** How often policies may change while the copy is compared, until the next exchange goes on. */
const COMPARISONS_MAX = 3;

/** Reasons that may be over once the copy has what others have changed. */
const OUTDATED = new Set(['conflict', 'already_exists', 'not_found', 'compacted']);
/** Errors of a whole push that none of its changes is to blame for: a proxy or another version. */
const NOT_OF_CHANGES = new Set([UNKNOWN_CODE, 'unknown_parameter', 'invalid_parameter']);
/** Another device pushes under this copy's name. */
const DIVERGED = 'client_diverged';

const TOO_MANY_CONFLICTS = 'sync is incomplete because of repeated write conflicts; retry later';

export class Exchange {
  /** Other copies send this one's changes too, which must not overlap with its own pull. */
  private readonly mutex = new TaskMutex();
  /** The last push failed, so a pull could return its changes as if others had made them. */
  private isPushInDoubt = false;

  /** `sendAll` replaces `send` where changes are ordered with those of other copies. */
  constructor(
    private readonly store: Store,
    private readonly server: Server,
    private readonly decide?: (clash: Clash) => Side,
    private readonly sendAll: () => Promise<void> = () => this.send(Infinity),
  ) {}

  /** Sends all changes, and takes all of others. */
  async run(): Promise<void> {
    const countUnsent = () => this.store.unsent().count();
    for (let round = 0; round < ROUNDS_MAX; round += 1) {
      await this.sendAll();
      const isDone = await this.mutex.runExclusive(async () => {
        if (this.isPushInDoubt && (await countUnsent()) > 0) return false;
        await this.pull();
        return (await countUnsent()) === 0;
      });
      if (isDone) return;
    }
    throw new Error(TOO_MANY_CONFLICTS);
  }

  /**
   * Sends the changes up to the order `until`, and handles conflicts and rejections. `blocked`
   * names a collection with earlier changes that could not be sent.
   */
  send(until: number, blocked?: string): Promise<void> {
    return this.mutex.runExclusive(async () => {
      for (let retries = 0; retries < ROUNDS_MAX;) {
        const refused = await this.push(until);
        if (!refused && !(await this.hasUnsent(until))) return;
        const isCurrent = await this.pull();
        const mayPass =
          !refused ||
          (OUTDATED.has(refused.reason.code) &&
            (!isCurrent || (await this.seen(refused.number)) !== refused.seen));
        if (mayPass) retries += 1;
        else if (blocked && refused.reason.code === REFERENCE_VIOLATION)
          throw new Error(
            `a change is waiting for unsent changes in "${blocked}"; open and sync that collection`,
          );
        else await this.store.refuse(refused.number, refused.reason);
      }
      throw new Error(TOO_MANY_CONFLICTS);
    });
  }

  /** Sends the changes up to the order `until` without pulling. False: some remain unsent. */
  async sendUntilRejected(until: number): Promise<boolean> {
    await this.mutex.runExclusive(() => this.push(until));
    return !(await this.hasUnsent(until));
  }

  private async hasUnsent(until: number): Promise<boolean> {
    const first = await this.store.firstUnsentOrder();
    return first !== undefined && first <= until;
  }

  /** What a change rests on: if that is the same after a pull, it would be refused again. */
  private async seen(number: number): Promise<string> {
    const change = await this.store.changes.get(number);
    const bases = await this.store.bases.bulkGet(change?.operations.map(({ id }) => id) ?? []);
    return JSON.stringify([change?.operations, bases.map((base) => base?.document?._revision)]);
  }

  /** Sends changes until one is refused. */
  private async push(
    until: number,
  ): Promise<{ number: number; reason: Reason; seen: string } | undefined> {
    let most = PUSH_CHANGES;
    for (;;) {
      // Both are of one moment: another tab may hear of accepted changes.
      const [copy, changes] = await this.store.all(async () => [
        await this.store.copy(),
        await this.wireChanges(most, until),
      ]);
      const first = changes[0];
      if (!first) return undefined;
      const refused = async (number: number, reason: Reason) => ({
        number,
        reason,
        seen: await this.seen(number),
      });
      const { client, accepted } = copy;
      let answer: PushAnswer;
      try {
        const sent = changes.map(({ key, operations }) => ({ key, operations }));
        this.isPushInDoubt = true;
        answer = await this.server.push({ client, accepted, changes: sent });
      } catch (error) {
        if (error instanceof ServerError && error.reason.code === DIVERGED) {
          await this.store.rename(copy);
          // The other device may have sent some of these changes, too: a pull tells.
          return undefined;
        }
        // The request as a whole is at fault: one of its changes is.
        const isFault =
          error instanceof ServerError &&
          (error.reason.status === 413 ||
            ([400, 422].includes(error.reason.status) && !NOT_OF_CHANGES.has(error.reason.code)));
        if (!isFault) throw error;
        if (changes.length === 1) return refused(first.number, error.reason);
        most = 1;
        continue;
      }
      await this.store.accept(client, answer);
      this.isPushInDoubt = false;
      const { results } = answer;
      const reason = results.at(-1)?.refused;
      const last = changes[results.length - 1];
      if (!last) return undefined;
      if (reason) return refused(last.number, reason);
    }
  }

  private async wireChanges(
    most: number,
    until: number,
  ): Promise<(WireChange & { number: number })[]> {
    const changes: (WireChange & { number: number })[] = [];
    const written = new Set<string>();
    // Documents that the server has changed already: the copy does not have them from there yet.
    const left = new Map<string, number>();
    await this.store.changes.each(({ accepted = 0, operations }) => {
      for (const { id } of operations) left.set(id, Math.max(accepted, left.get(id) ?? 0));
    });
    let chars = 0;
    for (const change of await this.store.unsent().limit(most).toArray()) {
      if (orderOf(change) > until) break;
      const { number, key, operations } = change;
      const own = new Set<string>();
      const wire: Fields[] = [];
      for (const operation of operations) {
        const { id, kind } = operation;
        const base = (await this.store.bases.get(id))?.document;
        // The document as it was before the change; 0 stands for what an earlier one has left.
        const known = Math.max(base?._revision ?? 0, left.get(id) ?? 0);
        const revision = written.has(id) ? 0 : known;
        const condition = own.has(id) ? {} : { if_revision: revision };
        own.add(id);
        if (kind === 'insert') wire.push({ op: 'insert', id, document: operation.set });
        else if (kind === 'delete') wire.push({ op: 'delete', id, ...condition });
        else wire.push({ op: 'patch', id, patch: patch(operation), ...condition });
      }
      chars += JSON.stringify(wire).length;
      if (changes.length > 0 && chars > PUSH_CHARS) break;
      for (const id of own) written.add(id);
      changes.push({ number, key, operations: wire });
    }
    return changes;
  }

  private async ask(body: Fields): Promise<PullAnswer> {
    const answer = await this.server.pull(body);
    this.store.clockAheadMs = Date.now() - answer.now_ms;
    return answer;
  }

  /** Takes the first copy, or what has changed since. False: there is more, for the next time. */
  private async pull(): Promise<boolean> {
    const { store } = this;
    for (let copy = await store.copy(); !copy.isComplete; copy = await store.copy()) {
      const from = copy;
      const answer = await this.ask({ after: from.after });
      // What changes from the first page on comes behind the last one.
      const { revision: since, access } = answer;
      const isFirst = from.since === undefined;
      await store.takeFrom(from, async () => {
        await store.receive(answer.documents, [], answer.revision, this.decide);
        await store.advance({
          ...(isFirst ? { since } : {}),
          // Pages of different rights are no copy, also if the first ones are in force again.
          access: isFirst || access === from.access ? access : UNKNOWN_ACCESS,
          after: answer.documents.at(-1)?.id ?? from.after,
          isComplete: !answer.more,
        });
      });
    }
    for (let comparisons = 0; ;) {
      const copy = await store.copy();
      const answer = await this.ask({ since: copy.since, access: copy.access });
      const isRestored =
        (answer.compare && isRestoredSince(copy.since ?? 0, answer.revision)) ||
        (await hasOrphanedChanges(store, answer.revision));
      if (answer.compare || isRestored) {
        if (comparisons === COMPARISONS_MAX) return false;
        comparisons += 1;
        // Another tab goes on with it.
        if (!(await this.compare(answer.access, isRestored ? answer.revision : undefined)))
          return false;
        continue;
      }
      const isTaken = await store.takeFrom(copy, async () => {
        await store.receive(answer.documents, answer.removed, answer.revision, this.decide);
        await store.advance({ since: answer.revision, sinceMs: answer.now_ms });
        await store.forgetAccepted(answer.revision);
      });
      if (isTaken && !answer.more) return true;
    }
  }

  /**
   * Finds what differs by checksums, and takes only that. `restoredAt` is the current revision of a
   * cluster that was restored. False: another tab was faster, or a restore interrupted it.
   */
  private async compare(current: string, restoredAt?: number): Promise<boolean> {
    const { store, server } = this;
    const hasOtherFields = fieldsOf((await store.copy()).access) !== fieldsOf(current);
    const isRestored = restoredAt !== undefined;
    await store.all(async () => {
      await store.advance({ comparison: drawnName() });
      if (!isRestored) return;
      await saveOrphanedChanges(store, restoredAt);
      // An interrupted comparison must be repeated.
      await store.advance({ access: UNKNOWN_ACCESS });
    });
    const copy = await store.copy();
    // Versions count here also if they are older than the copy's: none may come late.
    const take = async (documents: StoredDocument[], removed: string[], revision: number) => {
      if (!isRestored && isRestoredSince(copy.since ?? 0, revision)) return false;
      return store.takeFrom(copy, async () => {
        if (isRestored) await saveReplacedVersions(store, copy, documents, removed, revision);
        await store.receive(documents, removed, revision, this.decide, true);
      });
    };
    const versions = await store.serverVersions();
    // Field permissions change documents without changing their revisions.
    const known = hasOtherFields ? versions.map(([id]): Version => [id, 0]) : versions;
    let begun: { since: number; access: string } | undefined;
    for (let after: string | null = null, isDone = false; !isDone;) {
      const behind: string | null = after;
      const rest = behind === null ? known : known.filter(([id]) => compareIds(id, behind) > 0);
      const answer = await server.compare({ after, ranges: ranges(rest) });
      const { revision: since, access } = answer;
      begun ??= { since, access };
      if (access !== begun.access) begun.access = UNKNOWN_ACCESS;
      const wanted: string[] = [];
      const removed: string[] = [];
      for (const range of answer.ranges) {
        const isIn = ([id]: Version) =>
          (range.after === null || compareIds(id, range.after) > 0) &&
          (range.to === null || compareIds(id, range.to) <= 0);
        const own = new Map(rest.filter(isIn));
        for (const [id, revision] of range.documents) {
          if (own.get(id) !== revision) wanted.push(id);
          own.delete(id);
        }
        removed.push(...own.keys());
      }
      if (!(await take([], removed, answer.revision))) return false;
      for (let from = 0; from < wanted.length;) {
        const ids = wanted.slice(from, from + FETCH_DOCUMENTS);
        const { documents, revision, access, more } = await this.ask({ ids });
        if (access !== begun.access) begun.access = UNKNOWN_ACCESS;
        if (!(await take(documents, [], revision))) return false;
        from += more ? ids.indexOf(documents.at(-1)?.id ?? '') + 1 : ids.length;
      }
      after = answer.reached;
      isDone = after === null;
    }
    return store.takeFrom(copy, async () => {
      await reportLostVersions(store, begun?.since ?? 0);
      await store.advance(begun ?? {});
    });
  }
}

function patch({ set, unset }: { set: Fields; unset: string[] }): Fields {
  return {
    ...(Object.keys(set).length ? { $set: set } : {}),
    ...(unset.length ? { $unset: Object.fromEntries(unset.map((name) => [name, 1])) } : {}),
  };
}
