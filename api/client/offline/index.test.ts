import 'fake-indexeddb/auto';
import { expect, test, vi } from 'vitest';
import { FakeServer } from './fake-server';
import { offline } from './index';
import { ownFields } from './merge';

/** The client of a user, Ann, with a network while `hasNetwork` says so. */
function ann(server: FakeServer, hasNetwork = () => true) {
  const answer = async (url: string, init: RequestInit) => {
    if (!hasNetwork()) throw new TypeError('there is no network');
    const action = url.split('/').at(-1) as 'pull' | 'compare' | 'push';
    const { user, ...body } = JSON.parse(String(init.body));
    expect(user).toBe('ann');
    return Response.json(await server[action](body));
  };
  const token = `x.${btoa(JSON.stringify({ sub: 'ann' }))}.x`;
  return {
    supabaseUrl: 'http://db.example/',
    fetch: answer,
    auth: {
      storageKey: 'session',
      storage: { getItem: () => JSON.stringify({ access_token: token }) },
      getSession: () => Promise.reject(new Error('this would wait for the network')),
      onAuthStateChange: () => ({ data: { subscription: { unsubscribe: () => {} } } }),
    },
  };
}

test('an app starts and writes without a network, and agrees afterwards', async () => {
  const server = new FakeServer();
  server.write('a', { task: 'Tea' });
  let hasNetwork = false;
  const todos = await offline(
    ann(server, () => hasNetwork),
    'todos',
  );
  const shown = vi.fn();
  todos.watch(shown, { order: 'task' });
  const id = await todos.insert({ task: 'Milk' });
  await todos.update(id, { done: true });
  const isOffline = { state: 'offline', unsent: 2, isComplete: false };
  await vi.waitFor(
    async () => expect(await todos.status()).toEqual(expect.objectContaining(isOffline)),
    20_000,
  );
  await expect(todos.clear()).rejects.toThrow('2 changes are not synced');

  hasNetwork = true;
  const both = [{ task: 'Milk', done: true }, { task: 'Tea' }];
  await vi.waitFor(() => expect(shown.mock.lastCall?.[0].map(ownFields)).toEqual(both), 20_000);
  const isSynced = { state: 'synced', unsent: 0, isComplete: true };
  await vi.waitFor(async () => expect(await todos.status()).toEqual(isSynced), 20_000);
  expect(server.visible()).toHaveLength(2);
  await todos.clear();
}, 60_000);

test('a copy that one tab deletes is not made anew by another', async () => {
  const server = new FakeServer();
  server.write('a', { task: 'Tea' });
  const [one, other] = [await offline(ann(server), 'notes'), await offline(ann(server), 'notes')];
  await other.sync();
  expect(await other.list()).toHaveLength(1);
  await one.clear();
  await expect(other.sync()).rejects.toThrow();
  await expect(other.list()).rejects.toThrow();
  const names = (await indexedDB.databases()).map(({ name }) => name);
  expect(names.filter((name) => name?.includes('notes'))).toEqual([]);
});

test('dates are stored as the server has them', async () => {
  const dates = await offline(ann(new FakeServer()), 'dates');
  const at = new Date(0);
  const id = await dates.insert({ at });
  expect(await dates.get(id)).toMatchObject({ at: at.toISOString() });
  await dates.sync();
  await dates.clear();
});

test('a tab that is seen does not wait for one that is suspended', async () => {
  const server = new FakeServer();
  server.write('a', { task: 'Tea' });
  const request = (name: string, _: unknown, work: () => Promise<void>) =>
    name.endsWith(':lead') ? new Promise<void>(() => {}) : work();
  vi.stubGlobal('navigator', { locks: { request } });
  const seen = await offline(ann(server), 'seen');
  await vi.waitFor(async () => expect(await seen.list()).toHaveLength(1), 20_000);
  await seen.clear();
  vi.unstubAllGlobals();
}, 60_000);

test('refusals and failures are in the console until the app watches them', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {});
  const server = new FakeServer();
  server.refuses = () => true;
  const heard = await offline(ann(server), 'heard');
  const shown = vi.fn();
  heard.watchProblems(shown);
  await heard.insert({ task: 'Tea' });
  await vi.waitFor(() => expect(shown.mock.lastCall?.[0]).toHaveLength(1), 20_000);
  const unheard = await offline(ann(server), 'unheard');
  await unheard.insert({ task: 'Tea' });
  const told = (text: string) => expect(warn).toHaveBeenCalledWith(expect.stringContaining(text));
  await vi.waitFor(() => told('in "unheard" was rejected: forbidden'), 20_000);
  expect(warn).toHaveBeenCalledTimes(1);

  const missing = { code: 'collection_not_found', detail: 'there is no such collection' };
  const client = { ...ann(server), fetch: async () => Response.json(missing, { status: 404 }) };
  const misspelt = await offline(client, 'misspelt');
  await misspelt.insert({ task: 'Tea' });
  await vi.waitFor(() => told('"misspelt" is not syncing (failed): there is no'), 20_000);
  await expect(misspelt.clear()).rejects.toThrow('1 change is not synced');
  await Promise.all([heard.clear(), unheard.clear(), misspelt.clear({ force: true })]);
  warn.mockRestore();
}, 60_000);
