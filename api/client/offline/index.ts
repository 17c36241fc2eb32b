// A copy of a collection that is read and written without a network: what apps call.
import { liveQuery } from 'dexie';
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
import { type Clash, type Fields, newer, type Operation, ownFields } from './merge';
import { compareIds } from './ranges';
import { server } from './server';
import { Store } from './store';
import { Exchange } from './sync';

export { signedInUser };

const POLL_MS = 30_000;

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
    `aerodb:${JSON.stringify([nodes.url, collection, user, filter ?? null])}`,
  );
  await store.open();
  await store.copy();
  const decide = (clash: Clash) => resolve?.(clash as unknown as Conflict<T>) ?? newer(clash);
  const exchange = new Exchange(store, server(nodes, collection, { user, filter }), decide);
  const keeper = new Keeper(store, exchange, pollMs);
  const copy = new Copy<T>(store, keeper);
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

class Copy<T extends OfflineDocument> implements OfflineCollection<T> {
  private readonly watches = new Set<() => void>();
  /** The app shows these by itself. */
  private hasProblemWatch = false;
  private hasStatusWatch = false;

  constructor(
    private readonly store: Store,
    private readonly keeper: Keeper,
  ) {}

  async get(id: string): Promise<T | undefined> {
    const current = await this.store.currentId(id);
    return (await this.store.documents.get(current)) as T | undefined;
  }

  async list({ where, order, descending }: ListOptions<T> = {}): Promise<T[]> {
    const all = (await this.store.documents.toArray()) as unknown as T[];
    const found = where ? all.filter(where) : all;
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
    const operations: Operation[] = [];
    work({
      insert: (document) => {
        const id = document.id ?? newId();
        operations.push({ kind: 'insert', id, set: storable(document) });
        return id;
      },
      update: (id, fields) => {
        const unset = Object.keys(fields).filter((name) => (fields as Fields)[name] === undefined);
        operations.push({ kind: 'update', id, set: storable(fields), unset });
      },
      delete: (id) => void operations.push({ kind: 'delete', id }),
    });
    if (operations.length > 0) await this.store.edit(operations);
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

  /** Writes refused changes and failed exchanges to the console while the app watches neither. */
  warn(collection: string): void {
    const told = new Set<number>();
    const tellProblems = (problems: Problem<T>[]) => {
      for (const { number, kind, id, reason } of problems) {
        if (this.hasProblemWatch || kind !== 'refused' || told.has(number)) continue;
        told.add(number);
        const change = `a change to "${id}" in "${collection}" was rejected`;
        console.warn(`offline: ${change}: ${reason?.detail} (handle this with watchProblems())`);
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
