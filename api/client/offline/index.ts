// The public API of offline sync: a local copy of a collection that apps read and write.
import Dexie, { liveQuery } from 'dexie';
import type {
  ChangeSet,
  Conflict,
  ListOptions,
  OfflineClient,
  OfflineCollection,
  OfflineDocument,
  OfflineOptions,
  OfflineStatus,
  Problem,
} from '../offline';
import { connection, signedInUser } from './connection';
import { Keeper } from './keeper';
import {
  applied,
  type Clash,
  type Fields,
  newer,
  ownFields,
  type Side,
  type StoredDocument,
} from './merge';
import { type LocalCopy, UserOutbox } from './outbox';
import { compareIds } from './ranges';
import { ReadVersions } from './read-versions';
import { server } from './server';
import { type LocalEdit, Store } from './store';
import { Exchange } from './sync';

export { signedInUser };

const POLL_MS = 30_000;
const NAME_PREFIX = 'aerodb:';

/** The outbox of each cluster and user. */
const outboxes = new Map<string, UserOutbox>();

/** Opens the copy of `collection` that belongs to the signed-in user. */
export async function offline<T extends OfflineDocument = OfflineDocument & Fields>(
  client: OfflineClient,
  collection: string,
  { filter, resolve, pollMs = POLL_MS }: OfflineOptions<T> = {},
): Promise<OfflineCollection<T>> {
  const nodes = connection(client);
  const user = await signedInUser(client);
  // Copies with other filters are others: what one may forget, the other needs.
  const store = new Store(
    NAME_PREFIX + JSON.stringify([nodes.url, collection, user, filter ?? null]),
  );
  await store.open();
  await store.copy();
  // New changes follow the stored ones, even if the clock has been set back since.
  await store.lastUnsentOrder();
  const decide = (clash: Clash) => resolve?.(clash as unknown as Conflict<T>) ?? newer(clash);
  const account = JSON.stringify([nodes.url, user]);
  const outbox = outboxes.get(account) ?? new UserOutbox();
  outboxes.set(account, outbox);
  const sendAll = () => outbox.send(local, (names) => openOtherCopies(nodes, user, names));
  const remote = server(nodes, collection, { user, filter });
  const exchange = new Exchange(store, remote, decide, sendAll);
  const local: LocalCopy = { collection, store, exchange };
  outbox.copies.add(local);
  const keeper = new Keeper(store, exchange, pollMs);
  const copy = new Copy<T>(store, keeper, decide, () => outbox.copies.delete(local));
  // Another tab deletes the copy. By default, Dexie would make a new one here, to be filled again.
  store.on('versionchange', ({ newVersion }) => {
    if (newVersion) return true;
    copy.close();
    return false;
  });
  copy.warn(collection);
  keeper.start(client, collection);
  return copy;
}

/** Opens the copies that `user` has on this device, except those in `openNames`. */
async function openOtherCopies(
  nodes: ReturnType<typeof connection>,
  user: string | null,
  openNames: string[],
): Promise<LocalCopy[]> {
  const prefix = `${NAME_PREFIX}[${JSON.stringify(nodes.url)},`;
  return (await Dexie.getDatabaseNames()).flatMap((name) => {
    if (!name.startsWith(prefix) || openNames.includes(name)) return [];
    const [, collection, owner, filter] = JSON.parse(name.slice(NAME_PREFIX.length));
    if (owner !== user) return [];
    const store = new Store(name);
    // Do not recreate a copy that another tab deletes.
    store.on('versionchange', () => {
      store.close();
      return false;
    });
    const remote = server(nodes, collection, { user, filter: filter ?? undefined });
    return { collection, store, exchange: new Exchange(store, remote) };
  });
}

class Copy<T extends OfflineDocument> implements OfflineCollection<T> {
  private readonly watches = new Set<() => void>();
  private readonly readVersions = new ReadVersions();
  /** The app shows these by itself. */
  private hasProblemWatch = false;
  private hasStatusWatch = false;

  constructor(
    private readonly store: Store,
    private readonly keeper: Keeper,
    private readonly decide: (clash: Clash) => Side,
    private readonly leaveOutbox: () => void,
  ) {}

  async get(id: string): Promise<T | undefined> {
    const current = await this.store.currentId(id);
    const document = await this.store.documents.get(current);
    if (document) this.readVersions.remember(document);
    return document as T | undefined;
  }

  async list({ where, order, descending }: ListOptions<T> = {}): Promise<T[]> {
    const all = (await this.store.documents.toArray()) as unknown as T[];
    const found = where ? all.filter(where) : all;
    for (const document of found) this.readVersions.remember(document as unknown as StoredDocument);
    const field = order ?? 'id';
    const sign = descending ? -1 : 1;
    return found.sort(
      (one, other) =>
        sign * compareValues(one[field], other[field]) || compareIds(one.id, other.id),
    );
  }

  watch(show: (documents: T[]) => void, options?: ListOptions<T>): () => void {
    return this.live(() => this.list(options), show);
  }

  async insert(document: Omit<T, 'id'> & { id?: string }): Promise<string> {
    let id = '';
    await this.change((changes) => {
      id = changes.insert(document);
    });
    return id;
  }

  update(id: string, fields: Partial<Omit<T, 'id'>>): Promise<void> {
    return this.change((changes) => changes.update(id, fields));
  }

  delete(id: string): Promise<void> {
    return this.change((changes) => changes.delete(id));
  }

  async change(work: (changes: ChangeSet<T>) => void): Promise<void> {
    const operations: LocalEdit[] = [];
    work({
      insert: (document) => {
        const id = document.id ?? newId();
        operations.push({ kind: 'insert', id, set: storable(document) });
        return id;
      },
      update: (id, fields) => {
        const unset = Object.keys(fields).filter((name) => (fields as Fields)[name] === undefined);
        const read = this.readVersions.find(id, fields);
        operations.push({ kind: 'update', id, set: storable(fields), unset, read });
      },
      delete: (id) => void operations.push({ kind: 'delete', id }),
    });
    if (operations.length === 0) return;
    for (const written of await this.store.edit(operations, this.decide))
      this.readVersions.applyWrite(written);
    // A form that stays open is next compared with what it has just saved.
    for (const { read, ...save } of operations) {
      const saved = read && applied(read.document ?? { id: save.id }, save);
      if (saved) this.readVersions.remember({ ...saved, _revision: read.revision });
    }
  }

  async problems(): Promise<Problem<T>[]> {
    return (await this.store.problems.toArray()) as unknown as Problem<T>[];
  }

  watchProblems(show: (problems: Problem<T>[]) => void): () => void {
    this.hasProblemWatch = true;
    return this.live(() => this.problems(), show);
  }

  settle(number: number): Promise<void> {
    return this.store.problems.delete(number);
  }

  async status(): Promise<OfflineStatus> {
    const stored = (await this.store.state.get('status'))?.value as OfflineStatus | undefined;
    const copy = (await this.store.state.get('copy'))?.value as { isComplete: boolean } | undefined;
    const unsent = await this.store.unsent().count();
    return { state: 'waiting', ...stored, unsent, isComplete: copy?.isComplete ?? false };
  }

  watchStatus(show: (status: OfflineStatus) => void): () => void {
    this.hasStatusWatch = true;
    return this.live(() => this.status(), show);
  }

  /** Writes rejected or lost changes and failed exchanges to the console while the app watches neither. */
  warn(collection: string): void {
    const told = new Set<number>();
    const tellProblems = (problems: Problem<T>[]) => {
      for (const { number, kind, id, reason } of problems) {
        if (this.hasProblemWatch || !reason || told.has(number)) continue;
        told.add(number);
        const change = `a change to "${id}" in "${collection}" was ${kind === 'refused' ? 'rejected' : 'lost'}`;
        console.warn(`offline: ${change}: ${reason.detail} (handle this with watchProblems())`);
      }
    };
    let last: string | undefined;
    const tellStatus = ({ state, message }: Pick<OfflineStatus, 'state' | 'message'>) => {
      if (state === 'synced') last = undefined;
      const isFailure = state === 'failed' || state === 'signed-out';
      if (this.hasStatusWatch || !isFailure || message === last) return;
      last = message;
      const exchange = `"${collection}" is not syncing (${state})`;
      console.warn(`offline: ${exchange}: ${message} (handle this with watchStatus())`);
    };
    this.live(() => this.problems(), tellProblems);
    this.live(() => this.status(), tellStatus);
  }

  sync(): Promise<void> {
    return this.keeper.run();
  }

  close(): void {
    this.keeper.stop();
    this.leaveOutbox();
    for (const stop of this.watches) stop();
    this.store.close();
  }

  async clear({ force = false } = {}): Promise<void> {
    await this.store.empty(force);
    this.close();
    // A tab that the system has suspended keeps the database open, but nothing is left in it.
    const blocked = new Promise<void>((resolve) => this.store.on('blocked', () => resolve()));
    await Promise.race([this.store.delete(), blocked]);
  }

  private live<R>(query: () => Promise<R>, show: (result: R) => void): () => void {
    const watch = liveQuery(query).subscribe({
      next: show,
      error: (error) => console.error(error),
    });
    const stop = () => {
      watch.unsubscribe();
      this.watches.delete(stop);
    };
    this.watches.add(stop);
    return stop;
  }
}

/** Fields as the server stores them: a `Date` is a text there, and would differ from it. */
function storable(fields: Fields): Fields {
  return ownFields(JSON.parse(JSON.stringify(fields)));
}

/** Numbers before texts; what is missing comes first. */
function compareValues(one: unknown, other: unknown): number {
  if (typeof one === 'number' && typeof other === 'number') return one - other;
  const [a, b] = [one, other].map((value) =>
    value === undefined || value === null ? '' : String(value),
  );
  return compareIds(a ?? '', b ?? '');
}

/** A UUID (version 7): new documents lie beside each other. Pages without HTTPS lack `randomUUID`. */
function newId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  const time = Date.now();
  for (let at = 0; at < 6; at += 1) bytes[at] = Math.floor(time / 256 ** (5 - at)) % 256;
  bytes[6] = ((bytes[6] ?? 0) & 0x0f) | 0x70;
  bytes[8] = ((bytes[8] ?? 0) & 0x3f) | 0x80;
  const hex = [...bytes].map((byte) => byte.toString(16).padStart(2, '0')).join('');
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}
