// `/offline/v1` in memory, for tests: a user sees the documents that `sees` admits.
import { applied, type Fields, type Operation, ownFields, type StoredDocument } from './merge';
import { checksum, compareIds, type Version } from './ranges';
import {
  type CompareAnswer,
  type PullAnswer,
  type PushAnswer,
  type Reason,
  type Server,
  ServerError,
  UnreachableError,
} from './server';

const reason = (code: string): Reason => ({ code, detail: code, status: 409 });

/** The right time, also where a test has given `Date.now` to a device whose clock is wrong. */
export const serverTime = () => Date.parse(new Date().toISOString());

export class FakeServer implements Server {
  readonly documents = new Map<string, StoredDocument>();
  /** Of each client: the key of its last accepted change, and the revision of that. */
  private readonly accepted = new Map<string, { key: string; revision: number }>();
  private log: { id: string; revision: number; before?: StoredDocument; after?: StoredDocument }[] =
    [];
  private revision = 1;
  private oldest = 0;
  access = 'a';
  sees: (document: StoredDocument) => boolean = () => true;
  refuses: (document: StoredDocument) => boolean = () => false;
  /** Whether a document references one that does not exist. */
  dangles: (document: StoredDocument) => boolean = () => false;
  /** Called after a document is deleted, to cascade. */
  onDelete: (id: string) => void = () => {};
  private epoch = 0;
  /** New documents get numbers as ids: those that they have got, by the ones of clients. */
  ids?: Map<string, string>;
  /** The next push is done, and its answer is lost. */
  losesAnswer = false;

  /** Policies change: no document does. */
  show(access: string, sees: FakeServer['sees']): void {
    Object.assign(this, { access: `${access}${this.epoch || ''}`, sees });
  }

  compact(): void {
    this.oldest = this.revision;
  }

  /** Takes a backup. Returns a function that restores it as `aerodb backup restore` does. */
  backUp(): (skipped?: number) => void {
    const [documents, accepted] = [new Map(this.documents), new Map(this.accepted)];
    const { revision } = this;
    return (skipped = 2 ** 32) => {
      this.documents.clear();
      for (const [id, document] of documents) this.documents.set(id, document);
      this.accepted.clear();
      for (const [client, record] of accepted) this.accepted.set(client, record);
      this.revision = revision + skipped;
      this.log = [];
      this.epoch += 1;
      this.show(this.access, this.sees);
      this.compact();
    };
  }

  visible(): StoredDocument[] {
    const all = [...this.documents.values()].filter(this.sees);
    return all.sort((one, other) => compareIds(one.id, other.id));
  }

  write(id: string, fields: Fields | null): void {
    this.revision += 1;
    const before = this.documents.get(id);
    const _updated_at = new Date().toISOString();
    const times = { _created_at: before?._created_at ?? _updated_at, _updated_at };
    const after = fields ? { ...fields, id, _revision: this.revision, ...times } : undefined;
    if (after) this.documents.set(id, after);
    else this.documents.delete(id);
    this.log.push({ id, revision: this.revision, before, after });
    if (!after) this.onDelete(id);
  }

  async pull({ after, since, access, ids }: Fields): Promise<PullAnswer> {
    const answer = {
      documents: [] as StoredDocument[],
      removed: [] as string[],
      revision: this.revision,
    };
    const now_ms = serverTime();
    const rest = { access: this.access, more: false, compare: false, now_ms };
    if (ids) {
      const visible = new Map(this.visible().map((document) => [document.id, document]));
      const found = (ids as string[]).flatMap((id) => visible.get(id) ?? []);
      return { ...answer, ...rest, documents: found.slice(0, 3), more: found.length > 3 };
    }
    if (since === undefined) {
      const behind = this.visible().filter(({ id }) => !after || compareIds(id, String(after)) > 0);
      return { ...answer, ...rest, documents: behind.slice(0, 3), more: behind.length > 3 };
    }
    if (access !== this.access || Number(since) < this.oldest)
      return { ...answer, ...rest, compare: true };
    const news = this.log.filter(({ revision }) => revision > Number(since));
    const latest = new Map<string, StoredDocument | null>();
    for (const { id, before, after } of news.slice(0, 3)) {
      if (after && this.sees(after)) latest.set(id, after);
      else if (before && this.sees(before)) latest.set(id, null);
    }
    const more = news.length > 3;
    return {
      ...rest,
      more,
      revision: more ? (news[2]?.revision ?? 0) : this.revision,
      documents: [...latest.values()].filter((document) => document !== null),
      removed: [...latest].filter(([, document]) => !document).map(([id]) => id),
    };
  }

  async compare({ after, ranges }: Parameters<Server['compare']>[0]): Promise<CompareAnswer> {
    const answer: CompareAnswer = {
      ranges: [],
      reached: after,
      revision: this.revision,
      access: this.access,
    };
    for (const { to, checksum: theirs } of ranges) {
      const isIn = ({ id }: StoredDocument) =>
        (!answer.reached || compareIds(id, answer.reached) > 0) && (!to || compareIds(id, to) <= 0);
      const documents = this.visible()
        .filter(isIn)
        .map(({ id, _revision }): Version => [id, _revision ?? 0]);
      if (checksum(documents) !== theirs)
        answer.ranges.push({ after: answer.reached, to, documents });
      answer.reached = to;
    }
    return answer;
  }

  async push({ client, accepted, changes }: Parameters<Server['push']>[0]): Promise<PushAnswer> {
    const results: PushAnswer['results'] = [];
    const left = new Map<string, number>();
    const keys = changes.map(({ key }) => key);
    const record = this.accepted.get(client);
    if (record && record.key !== accepted && !keys.includes(record.key))
      throw new ServerError(reason('client_diverged'));
    for (const [at, { key, operations }] of changes.entries()) {
      const inserted = operations.filter(({ op }) => op === 'insert').map(({ id }) => String(id));
      for (const id of this.ids ? inserted : [])
        if (!this.ids?.has(id)) this.ids?.set(id, String(this.ids.size + 1).padStart(16, '0'));
      if (!keys.slice(at).includes(this.accepted.get(client)?.key ?? '')) {
        const staged = new Map<string, StoredDocument | null>();
        const refused = operations.map((wire) => this.stage(wire, staged, left)).find(Boolean);
        if (refused) {
          results.push({ key, refused: reason(refused) });
          break;
        }
        for (const [id, document] of staged) {
          this.write(id, document && ownFields(document));
          left.set(id, this.revision);
        }
        this.accepted.set(client, { key, revision: this.revision });
      }
      const ids = Object.fromEntries(inserted.map((id) => [id, this.ids?.get(id) ?? id]));
      const revision = this.accepted.get(client)?.revision;
      results.push({ key, revision, ...(this.ids ? { ids } : {}) });
    }
    if (this.losesAnswer) {
      this.losesAnswer = false;
      throw new UnreachableError('the network failed');
    }
    return { results, accepted: this.accepted.get(client)?.key ?? null };
  }

  private stage(
    wire: Fields,
    staged: Map<string, StoredDocument | null>,
    left: Map<string, number>,
  ): string | undefined {
    const id = this.ids?.get(String(wire.id)) ?? String(wire.id);
    const stored = this.documents.get(id);
    const found = staged.has(id) ? staged.get(id) : stored && this.sees(stored) ? stored : null;
    const wanted = wire.if_revision === 0 ? left.get(id) : wire.if_revision;
    const { $set = {}, $unset = {} } = (wire.patch ?? {}) as Record<string, Fields>;
    const operation: Operation =
      wire.op === 'insert'
        ? { kind: 'insert', id, set: wire.document as Fields }
        : wire.op === 'delete'
          ? { kind: 'delete', id }
          : { kind: 'update', id, set: $set, unset: Object.keys($unset) };
    if (wire.op === 'insert' && (found || (stored && !staged.has(id)))) return 'already_exists';
    if (wire.op !== 'insert' && !found) return 'not_found';
    if ('if_revision' in wire && stored?._revision !== wanted) return 'conflict';
    const after = applied(found ?? null, operation);
    if (after && this.refuses(after)) return 'forbidden';
    if (after && this.dangles(after)) return 'reference_violation';
    staged.set(id, after);
    return undefined;
  }
}
