// Exchanges changes between the copy and the server.
import type { Clash, Fields, Side, StoredDocument } from './merge';
import { compareIds, ranges, type Version } from './ranges';
import {
  type PullAnswer,
  type PushAnswer,
  type Reason,
  type Server,
  ServerError,
  UNKNOWN_CODE,
  type WireChange,
} from './server';
import { drawnName, type Store } from './store';

/** Changes and characters of one push; the server takes 100 changes. */
const PUSH_CHANGES = 50;
const PUSH_CHARS = 500_000;
/** Documents that are asked for by id at a time. */
const FETCH_DOCUMENTS = 500;
/** How often one exchange begins again because others were faster. */
const ROUNDS_MAX = 20;
/** In place of a digest of what the user may see: it has the server ask for a comparison. */
const UNKNOWN_ACCESS = '';
/** How often policies may change while the copy is compared, until the next exchange goes on. */
const COMPARISONS_MAX = 3;

/** Reasons that may be over once the copy has what others have changed. */
const OUTDATED = new Set(['conflict', 'already_exists', 'not_found', 'compacted']);
/** Errors of a whole push that none of its changes is to blame for: a proxy or another version. */
const NOT_OF_CHANGES = new Set([UNKNOWN_CODE, 'unknown_parameter', 'invalid_parameter']);
/** Another device pushes under this copy's name. */
const DIVERGED = 'client_diverged';

export class Exchange {
  constructor(
    private readonly store: Store,
    private readonly server: Server,
    private readonly decide?: (clash: Clash) => Side,
  ) {}

  /** Sends all changes, and takes all of others. */
  async run(): Promise<void> {
    for (let round = 0; round < ROUNDS_MAX; round += 1) {
      const refused = await this.push();
      const isCurrent = await this.pull();
      if (refused) {
        const mayPass =
          OUTDATED.has(refused.reason.code) &&
          (!isCurrent || (await this.seen(refused.number)) !== refused.seen);
        if (!mayPass) await this.store.refuse(refused.number, refused.reason);
      }
      if ((await this.store.unsent().count()) === 0) return;
    }
    throw new Error('sync is incomplete because of repeated write conflicts; retry later');
  }

  /** What a change rests on: if that is the same after a pull, it would be refused again. */
  private async seen(number: number): Promise<string> {
    const change = await this.store.changes.get(number);
    const bases = await this.store.bases.bulkGet(change?.operations.map(({ id }) => id) ?? []);
    return JSON.stringify([change?.operations, bases.map((base) => base?.document?._revision)]);
  }

  /** Sends changes until one is refused. */
  private async push(): Promise<{ number: number; reason: Reason; seen: string } | undefined> {
    let most = PUSH_CHANGES;
    for (;;) {
      // Both are of one moment: another tab may hear of accepted changes.
      const [copy, changes] = await this.store.all(async () => [
        await this.store.copy(),
        await this.wireChanges(most),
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
      const { results } = answer;
      const reason = results.at(-1)?.refused;
      const last = changes[results.length - 1];
      if (!last) return undefined;
      if (reason) return refused(last.number, reason);
    }
  }

  private async wireChanges(most: number): Promise<(WireChange & { number: number })[]> {
    const changes: (WireChange & { number: number })[] = [];
    const written = new Set<string>();
    // Documents that the server has changed already: the copy does not have them from there yet.
    const left = new Map<string, number>();
    await this.store.changes.each(({ accepted = 0, operations }) => {
      for (const { id } of operations) left.set(id, Math.max(accepted, left.get(id) ?? 0));
    });
    let chars = 0;
    for (const { number, key, operations } of await this.store.unsent().limit(most).toArray()) {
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
    for (let comparisons = 0; ; ) {
      const copy = await store.copy();
      const answer = await this.ask({ since: copy.since, access: copy.access });
      if (answer.compare) {
        if (comparisons === COMPARISONS_MAX) return false;
        comparisons += 1;
        // Another tab goes on with it.
        if (!(await this.compare())) return false;
        continue;
      }
      const isTaken = await store.takeFrom(copy, async () => {
        await store.receive(answer.documents, answer.removed, answer.revision, this.decide);
        await store.advance({ since: answer.revision });
        await store.forgetAccepted(answer.revision);
      });
      if (isTaken && !answer.more) return true;
    }
  }

  /** Finds what differs by checksums, and takes only that. False: another tab was faster. */
  private async compare(): Promise<boolean> {
    const { store, server } = this;
    await store.advance({ comparison: drawnName() });
    const copy = await store.copy();
    // Versions count here also if they are older than the copy's: none may come late.
    const take = (documents: StoredDocument[], removed: string[], revision: number) =>
      store.takeFrom(copy, () => store.receive(documents, removed, revision, this.decide, true));
    const known = await this.versions();
    let begun: { since: number; access: string } | undefined;
    for (let after: string | null = null, isDone = false; !isDone; ) {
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
      for (let from = 0; from < wanted.length; ) {
        const ids = wanted.slice(from, from + FETCH_DOCUMENTS);
        const { documents, revision, access, more } = await this.ask({ ids });
        if (access !== begun.access) begun.access = UNKNOWN_ACCESS;
        if (!(await take(documents, [], revision))) return false;
        from += more ? ids.indexOf(documents.at(-1)?.id ?? '') + 1 : ids.length;
      }
      after = answer.reached;
      isDone = after === null;
    }
    return store.takeFrom(copy, () => store.advance(begun ?? {}));
  }

  /** The documents that the copy has from the server, in the server's order. */
  private async versions(): Promise<Version[]> {
    const versions = new Map<string, number>();
    await this.store.documents.each(({ id, _revision }: StoredDocument) =>
      versions.set(id, _revision ?? 0),
    );
    await this.store.bases.each(({ id, document }) => {
      if (document) versions.set(id, document._revision ?? 0);
      else versions.delete(id);
    });
    return [...versions].sort(([one], [other]) => compareIds(one, other));
  }
}

function patch({ set, unset }: { set: Fields; unset: string[] }): Fields {
  return {
    ...(Object.keys(set).length ? { $set: set } : {}),
    ...(unset.length ? { $unset: Object.fromEntries(unset.map((name) => [name, 1])) } : {}),
  };
}
