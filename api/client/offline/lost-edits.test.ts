// An edit reaches the server or is listed in the problems: forms, validation, related collections
// and server restores.
import 'fake-indexeddb/auto';
import { describe, expect, test, vi } from 'vitest';
import { squashOperations } from './combine';
import { FakeServer } from './fake-server';
import { offline } from './index';
import { type Fields, type Operation, ownFields } from './merge';
import { ServerError } from './server';
import { Store } from './store';
import { Exchange } from './sync';

const update = (id: string, set: Fields): Operation => ({ kind: 'update', id, set, unset: [] });
const insert = (id: string, set: Fields): Operation => ({ kind: 'insert', id, set });
const remove = (id: string): Operation => ({ kind: 'delete', id });
const contents = (server: FakeServer) => server.visible().map(ownFields);

let created = 0;

async function createDevice(server: FakeServer) {
  created += 1;
  const store = new Store(`lost-${created}`);
  const exchange = new Exchange(store, server);
  await exchange.run();
  return { store, exchange };
}

/** An app with lists, and items that reference them with `on_delete: cascade`. */
function createApp() {
  created += 1;
  const [lists, items] = [new FakeServer(), new FakeServer()];
  items.dangles = ({ list }) => list !== undefined && !lists.documents.has(String(list));
  lists.onDelete = (id) => {
    for (const item of items.visible()) if (item.list === id) items.write(item.id, null);
  };
  const servers: Record<string, FakeServer | undefined> = { lists, items };
  const client = {
    supabaseUrl: `http://db${created}.example`,
    fetch: async (url: string, init: RequestInit) => {
      const [collection = '', action] = url.split('/').slice(-2);
      const server = servers[collection];
      const missing = { code: 'collection_not_found', detail: 'no such collection' };
      if (!server) return Response.json(missing, { status: 404 });
      try {
        return Response.json(await server[action as 'pull'](JSON.parse(String(init.body))));
      } catch (error) {
        if (!(error instanceof ServerError)) throw error;
        return Response.json(error.reason, { status: error.reason.status });
      }
    },
    auth: {
      getSession: async () => ({ data: { session: { user: { id: 'ann' } } } }),
      onAuthStateChange: () => ({ data: { subscription: { unsubscribe: () => {} } } }),
    },
  };
  // A hidden tab that does not lead syncs only when the test calls `sync`.
  const ignore = () => {};
  const page = { visibilityState: 'hidden', addEventListener: ignore, removeEventListener: ignore };
  const request = (name: string, _: unknown, work: () => Promise<void>) =>
    name.endsWith(':lead') ? new Promise<void>(ignore) : work();
  vi.stubGlobal('document', page);
  vi.stubGlobal('navigator', { locks: { request } });
  const open = async (collection: string) => {
    const copy = await offline(client, collection);
    copy.watchProblems(ignore);
    copy.watchStatus(ignore);
    return copy;
  };
  return { lists, items, open };
}

describe('saving a whole form', () => {
  async function openForm() {
    const { lists: server, open } = createApp();
    server.write('a', { title: 'Tea', done: false });
    const copy = await open('lists');
    await copy.sync();
    return { server, copy, form: { ...(await copy.get('a')) } };
  }

  test.each([false, true])('keeps a newer change (pulled first: %s)', async (isPulled) => {
    const { server, copy, form } = await openForm();
    server.write('a', { title: 'Tea', done: true });
    if (isPulled) await copy.sync();
    for (const title of ['Green tea', 'Tea']) {
      await copy.update('a', { ...form, title });
      await copy.sync();
      expect(contents(server)).toEqual([{ title, done: true }]);
    }
    expect(await copy.problems()).toEqual([]);
  });

  test('queues nothing if no field changed', async () => {
    const { copy, form } = await openForm();
    await copy.update('a', form);
    expect((await copy.status()).unsent).toBe(0);
  });

  test.each([false, true])('reports what it overwrites (base unknown: %s)', async (isUnknown) => {
    const { server, copy, form } = await openForm();
    server.write('a', { title: 'Rum', done: false });
    await copy.sync();
    await copy.update('a', { ...form, ...(isUnknown ? { _revision: 1 } : {}), title: 'Milk' });
    expect(await copy.problems()).toMatchObject([
      { fields: ['title'], theirs: { title: 'Rum' }, kept: 'mine' },
    ]);
  });

  test('keeps a newer change if an older client queued all fields', async () => {
    const server = new FakeServer();
    server.write('a', { title: 'Tea', done: false });
    const { store, exchange } = await createDevice(server);
    await store.bases.put({ id: 'a', document: (await store.documents.get('a')) ?? null });
    const operations = [update('a', { title: 'Green tea', done: false })];
    await store.changes.add({ key: 'old', changedAt: Date.now(), operations });
    server.write('a', { title: 'Tea', done: true });
    await exchange.run();
    expect(contents(server)).toEqual([{ title: 'Green tea', done: true }]);
  });
});

describe('validation', () => {
  test.each([
    ['an insert', [insert('b', { n: 13, m: 1 }), update('b', { n: 2 })], [{}, { n: 2, m: 1 }], 0],
    ['an update', [update('a', { n: 13, m: 1 }), update('a', { n: 2 })], [{ n: 2, m: 1 }], 0],
    ['a discarded draft', [insert('b', { n: 13 }), remove('b')], [{}], 0],
    ['an uncorrected update', [update('a', { n: 13 }), update('a', { m: 1 })], [{ m: 1 }], 1],
  ])('applies to the final state of %s', async (_, operations, expected, problems) => {
    const server = new FakeServer();
    server.write('a', {});
    server.refuses = ({ n }) => n === 13;
    const { store, exchange } = await createDevice(server);
    for (const operation of operations) await store.edit([operation]);
    await exchange.run();
    expect(contents(server)).toEqual(expected);
    expect(await store.documents.toArray()).toEqual(server.visible());
    expect([await store.problems.count(), await store.bases.count()]).toEqual([problems, 0]);
  });

  test('squashing keeps removed fields and replaced documents', () => {
    const unset: Operation = { kind: 'update', id: 'a', set: {}, unset: ['n', 'm'] };
    const replaced = [remove('b'), insert('b', {})];
    expect(
      squashOperations([update('a', { n: 1 }), unset, update('a', { m: 2 }), ...replaced]),
    ).toEqual([{ ...unset, set: { m: 2 }, unset: ['n'] }, ...replaced]);
  });
});

describe('related collections', () => {
  test.each([false, true])('a parent is sent first (copy closed: %s)', async (isClosed) => {
    const app = createApp();
    const [lists, items] = [await app.open('lists'), await app.open('items')];
    await items.insert({ list: await lists.insert({}) });
    if (isClosed) lists.close();
    await items.sync();
    expect([app.items.visible().length, await items.problems()]).toEqual([1, []]);
  });

  test.each([false, true])('a move precedes a cascade (draft rejected: %s)', async (isDraft) => {
    const app = createApp();
    app.lists.refuses = (list) => list.isDraft === true;
    app.lists.write('old', {});
    app.items.write('a', { list: 'old' });
    const [lists, items] = [await app.open('lists'), await app.open('items')];
    await Promise.all([lists.sync(), items.sync()]);
    await lists.update('old', { isDraft });
    await items.update('a', { list: await lists.insert({ id: 'new' }) });
    await lists.delete('old');
    await lists.sync();
    await items.sync();
    expect(contents(app.items)).toEqual([{ list: 'new' }]);
  });

  test('a correction can reference a parent that was created after the draft', async () => {
    const app = createApp();
    app.items.refuses = ({ list }) => !list;
    const [lists, items] = [await app.open('lists'), await app.open('items')];
    const id = await items.insert({ text: 'Tent' });
    await items.update(id, { list: await lists.insert({ id: 'trip' }) });
    await items.sync();
    expect(contents(app.items)).toEqual([{ text: 'Tent', list: 'trip' }]);
  });

  test('a child waits for a parent behind a conflict in a closed copy', async () => {
    const app = createApp();
    app.lists.write('a', {});
    const [lists, items] = [await app.open('lists'), await app.open('items')];
    await lists.sync();
    await lists.update('a', { n: 1 });
    app.lists.write('a', { m: 1 });
    await items.insert({ list: await lists.insert({}) });
    lists.close();
    await expect(items.sync()).rejects.toThrow('waiting for unsent changes in "lists"');
    await app.open('lists');
    await items.sync();
    expect([app.items.visible().length, await items.problems()]).toEqual([1, []]);
  });

  test('a dropped collection does not stop the others', async () => {
    const app = createApp();
    const [dropped, items] = [await app.open('dropped'), await app.open('items')];
    await dropped.insert({});
    await items.insert({ text: 'Tent' });
    await items.sync();
    expect(contents(app.items)).toEqual([{ text: 'Tent' }]);
  });
});

describe('a server restore', () => {
  const lost = { kind: 'conflict', kept: 'theirs', reason: { code: 'server_restored' } };

  test.each([true, false])('reports lost writes (pulled: %s)', async (isPulled) => {
    const server = new FakeServer();
    for (const id of ['changed', 'deleted', 'later', 'same']) server.write(id, { n: 1 });
    const { store, exchange } = await createDevice(server);
    const restore = server.backUp();
    await store.edit([insert('added', { n: 2 }), update('changed', { n: 2 }), remove('deleted')]);
    await (isPulled ? exchange.run() : exchange.send(Infinity));
    restore();
    server.write('later', { n: 3 });
    await store.edit([insert('unsent', {})]);
    await exchange.run();
    expect(await store.problems.toArray()).toMatchObject([
      { ...lost, id: 'added', mine: { n: 2 }, theirs: null },
      { ...lost, id: 'changed', fields: ['n'], mine: { n: 2 }, theirs: { n: 1 } },
      { ...lost, id: 'deleted', mine: null, theirs: { n: 1 } },
    ]);
    expect(server.documents.has('unsent')).toBe(true);
    expect(await store.documents.toArray()).toEqual(server.visible());
  });

  test('reports a lost write once if the comparison is interrupted', async () => {
    const server = new FakeServer();
    server.write('a', { n: 1 });
    const restore = server.backUp();
    server.write('a', { n: 2 });
    server.write('b', { n: 2 });
    const { store, exchange } = await createDevice(server);
    restore();
    const pull = server.pull.bind(server);
    server.pull = (body) => (body.ids ? Promise.reject(new Error('closed')) : pull(body));
    await expect(exchange.run()).rejects.toThrow('closed');
    server.pull = pull;
    await exchange.run();
    expect((await store.problems.toArray()).map(({ id }) => id)).toEqual(['a', 'b']);
  });

  test.each([true, false])('reports a second restore (pulled: %s)', async (isPulled) => {
    const server = new FakeServer();
    const restore = server.backUp();
    restore(2 ** 40);
    const store = new Store(`second-restore-${isPulled}`);
    const exchange = new Exchange(store, server);
    await store.edit([insert('a', { n: 1 })]);
    await (isPulled ? exchange.run() : exchange.send(Infinity));
    restore(2 ** 36);
    await exchange.run();
    expect(await store.problems.toArray()).toMatchObject([{ ...lost, mine: { n: 1 } }]);
    expect(await store.documents.toArray()).toEqual([]);
  });

  test('reports a write that was accepted before the initial sync', async () => {
    const server = new FakeServer();
    const restore = server.backUp();
    const store = new Store('lost-before-initial-sync');
    const exchange = new Exchange(store, server);
    await store.edit([insert('a', { n: 1 })]);
    await exchange.send(Infinity);
    restore();
    await exchange.run();
    expect(await store.problems.toArray()).toMatchObject([{ ...lost, mine: { n: 1 } }]);
  });
});
