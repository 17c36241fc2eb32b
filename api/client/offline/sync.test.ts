import 'fake-indexeddb/auto';
import { expect, test, vi } from 'vitest';
import { FakeServer, serverTime } from './fake-server';
import { type Fields, type Operation, ownFields } from './merge';
import { type LocalCopy, UserOutbox } from './outbox';
import { ServerError } from './server';
import { Store } from './store';
import { Exchange } from './sync';

let copies = 0;

/** A copy of what `server` has, as one device keeps it. */
function device(server: FakeServer) {
  copies += 1;
  const store = new Store(`test-${copies}`);
  return { store, exchange: new Exchange(store, server) };
}

const update = (id: string, set: Fields) => ({ kind: 'update' as const, id, set, unset: [] });
const insert = (id: string, set: Fields) => ({ kind: 'insert' as const, id, set });

/** Numbers that are the same in each run. */
function seeded(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

test('a change whose answer was lost is done once, and what follows it has no conflict', async () => {
  const server = new FakeServer();
  const { store, exchange } = device(server);
  await exchange.run();
  await store.edit([insert('a', { n: 1 })]);
  server.losesAnswer = true;
  await expect(exchange.run()).rejects.toThrow('the network failed');
  await store.edit([update('a', { n: 2 })]);
  await store.edit([update('a', { m: 3 })]);
  await exchange.run();
  expect(server.visible().map(ownFields)).toEqual([{ n: 2, m: 3 }]);
  expect(await store.documents.toArray()).toEqual(server.visible());
  expect([
    await store.problems.count(),
    await store.changes.count(),
    await store.bases.count(),
  ]).toEqual([0, 0, 0]);
});

test('changes follow documents that the server numbers', async () => {
  const server = new FakeServer();
  server.ids = new Map();
  const { store, exchange } = device(server);
  await exchange.run();
  await store.edit([insert('drawn', { n: 1 })]);
  await store.edit([update('drawn', { n: 2 })]);
  server.losesAnswer = true;
  await expect(exchange.run()).rejects.toThrow('the network failed');
  await store.edit([update('drawn', { m: 3 })]);
  // The app does something while the answer is on its way.
  const push = server.push.bind(server);
  vi.spyOn(server, 'push').mockImplementationOnce(async (body) => {
    const answer = await push(body);
    await store.edit([update('drawn', { m: 4 })]);
    return answer;
  });
  await exchange.run();
  await store.edit([update('drawn', { k: 5 })]);
  await exchange.run();
  expect(server.visible().map(ownFields)).toEqual([{ n: 2, m: 4, k: 5 }]);
  expect(await store.documents.toArray()).toEqual(server.visible());
  expect([await store.problems.count(), await store.bases.count()]).toEqual([0, 0]);
});

test('many changes of one document need no pull in between', async () => {
  const server = new FakeServer();
  const { store, exchange } = device(server);
  await store.edit([insert('a', { n: 0 })]);
  for (let n = 1; n < 60; n += 1) await store.edit([update('a', { n })]);
  const push = vi.spyOn(server, 'push');
  await exchange.run();
  expect(push.mock.calls.map(([{ changes }]) => changes.length)).toEqual([50, 10]);
  expect(server.visible().map(ownFields)).toEqual([{ n: 59 }]);
}, 60_000);

test('others may write over a change whose answer was lost: that is no conflict', async () => {
  const server = new FakeServer();
  server.write('a', { n: 1 });
  const { store, exchange } = device(server);
  await exchange.run();
  // The server has the second one at a later revision than what others wrote over the first.
  for (const change of [update('a', { n: 2 }), insert('b', {})]) {
    await store.edit([change]);
    server.losesAnswer = true;
    await expect(exchange.run()).rejects.toThrow('the network failed');
    if (change.id === 'a') server.write('a', { n: 3 });
  }
  await exchange.run();
  expect((await store.documents.toArray()).map(ownFields)).toEqual([{ n: 3 }, {}]);
  expect(await store.problems.toArray()).toEqual([]);
});

test('the newer version wins, also against a device whose clock is ahead', async () => {
  const server = new FakeServer();
  server.write('a', { n: 1 });
  const now = vi.spyOn(Date, 'now').mockImplementation(() => serverTime() + 86_400_000);
  const { store, exchange } = device(server);
  await exchange.run();
  await store.edit([update('a', { n: 2 })]);
  server.write('a', { n: 3 });
  await exchange.run();
  now.mockRestore();
  expect((await store.documents.toArray()).map(ownFields)).toEqual([{ n: 3 }]);
  expect(await store.problems.toArray()).toMatchObject([{ mine: { n: 2 }, kept: 'theirs' }]);
});

test.each([true, false])(
  'two devices with the same copy lose nothing, and do nothing twice (a push was lost: %s)',
  async (losesAnswer) => {
    const server = new FakeServer();
    server.write('a', { n: 1 });
    const [one, other] = [device(server), device(server)];
    await one.exchange.run();
    await one.store.edit([update('a', { n: 2 })]);
    await one.store.edit([insert('b', { n: 1 })]);
    if (losesAnswer) {
      server.losesAnswer = true;
      await expect(one.exchange.run()).rejects.toThrow('the network failed');
    }
    for (const table of one.store.tables)
      await other.store.table(table.name).bulkPut(await table.toArray());
    await one.exchange.run();
    await one.store.edit([update('b', { n: 2 })]);
    await one.exchange.run();
    await other.store.edit([insert('c', {})]);
    await other.exchange.run();
    await one.store.edit([insert('d', {})]);
    for (const { exchange } of [one, other, one]) await exchange.run();
    expect(server.visible().map(ownFields)).toEqual([{ n: 2 }, { n: 2 }, {}, {}]);
    const clients = new Set<string>();
    for (const { store } of [one, other]) {
      expect(await store.documents.toArray()).toEqual(server.visible());
      expect(await store.changes.count()).toBe(0);
      clients.add((await store.copy()).client);
    }
    expect(clients.size).toBe(2);
  },
);

test.each(['first copy', 'comparison'])(
  'rights that are gone for a moment leave no gap in a %s',
  async (kind) => {
    const server = new FakeServer();
    const { store, exchange } = device(server);
    if (kind === 'comparison') await exchange.run();
    for (const id of 'abcdefg') server.write(id, {});
    server.compact();
    const pull = server.pull.bind(server);
    let hidden = 0;
    server.pull = async (body) => {
      // The second page of documents.
      const isHidden = body.since === undefined && hidden++ === 1;
      if (isHidden) server.show('b', () => false);
      const answer = await pull(body);
      server.show('a', () => true);
      return answer;
    };
    await exchange.run();
    expect(await store.documents.toArray()).toEqual(server.visible());
  },
);

/** `server`, as a tab asks it for documents. */
const asked = (server: FakeServer, pull: FakeServer['pull']) => ({
  pull,
  compare: (body: Parameters<FakeServer['compare']>[0]) => server.compare(body),
  push: (body: Parameters<FakeServer['push']>[0]) => server.push(body),
});

test('two tabs that fill a copy at a time leave no gap', async () => {
  const server = new FakeServer();
  for (const id of 'abcdefg') server.write(id, { n: 1 });
  const { store } = device(server);
  let release = () => {};
  const released = new Promise<void>((done) => {
    release = done;
  });
  let isAsking = false;
  const closed = new Exchange(
    store,
    asked(server, async (body) => {
      if (body.after) throw new TypeError('the tab was closed');
      isAsking = true;
      await released;
      return server.pull(body);
    }),
  );
  const closing = expect(closed.run()).rejects.toThrow('the tab was closed');
  await vi.waitFor(() => expect(isAsking).toBe(true));
  const exchange = new Exchange(
    store,
    asked(server, async (body) => {
      const answer = await server.pull(body);
      if (body.after === 'c') {
        server.write('d', { n: 2 });
        release();
        await closing;
      }
      return answer;
    }),
  );
  await exchange.run();
  expect(await store.documents.toArray()).toEqual(server.visible());
});

test('a tab that was suspended writes no former versions over those of another', async () => {
  const server = new FakeServer();
  for (const id of 'abc') server.write(id, { n: 1 });
  const { store, exchange } = device(server);
  await exchange.run();
  for (const id of 'abc') server.write(id, { n: 2 });
  server.compact();
  let isResumed = false;
  const suspended = new Exchange(
    store,
    asked(server, async (body) => {
      if (isResumed) throw new TypeError('the tab was closed');
      const answer = await server.pull(body);
      if (body.ids) {
        server.write('a', { n: 3 });
        await exchange.run();
        isResumed = true;
      }
      return answer;
    }),
  );
  await suspended.run().catch(() => {});
  expect(isResumed).toBe(true);
  expect(await store.documents.toArray()).toEqual(server.visible());
});

test('a node that does not understand a push refuses no change', async () => {
  const server = new FakeServer();
  const { store, exchange } = device(server);
  await store.edit([insert('a', {})]);
  const reason = { status: 400, code: 'unknown_parameter', detail: 'unknown here' };
  vi.spyOn(server, 'push').mockRejectedValueOnce(new ServerError(reason));
  await expect(exchange.run()).rejects.toThrow('unknown here');
  expect([await store.unsent().count(), await store.problems.count()]).toEqual([1, 0]);
  await exchange.run();
  expect(server.visible()).toHaveLength(1);
});

test('a refused change is reported as a whole, and the copy returns to the state of the server', async () => {
  const server = new FakeServer();
  server.write('a', { n: 1 });
  server.refuses = ({ n }) => n === 13;
  const { store, exchange } = device(server);
  await exchange.run();
  await store.edit([update('a', { n: 2 }), insert('b', { n: 13 })]);
  await store.edit([insert('c', { n: 3 })]);
  await store.edit([update('b', { m: 5 })]);
  await exchange.run();
  const problems = await store.problems.toArray();
  expect(problems).toMatchObject([
    { kind: 'refused', id: 'a', mine: { n: 2 }, theirs: { n: 1 }, reason: { code: 'forbidden' } },
    { kind: 'refused', id: 'b', mine: { n: 13, m: 5 }, theirs: null },
    { kind: 'refused', id: 'b', mine: { m: 5 }, theirs: null, reason: { code: 'not_found' } },
  ]);
  expect((await store.documents.toArray()).map(ownFields)).toEqual([{ n: 1 }, { n: 3 }]);
});

test.each([1, 2, 3, 4])(
  'random changes end alike on all devices (seed %i)',
  async (seed) => {
    const draw = seeded(seed);
    const server = new FakeServer();
    const devices = [device(server), device(server), device(server)];
    const ids = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
    for (let step = 0; step < 120; step += 1) {
      const id = ids[draw(ids.length)] ?? 'a';
      const { store, exchange } = devices[draw(devices.length)] ?? device(server);
      const fields = { [`f${draw(3)}`]: draw(5), owner: draw(3) };
      const action = draw(12);
      if (action < 5) {
        const found = await store.documents.get(id);
        const change = found
          ? draw(4)
            ? update(id, fields)
            : { kind: 'delete' as const, id }
          : insert(id, fields);
        await store.edit([change]);
      } else if (action < 7) server.write(id, draw(4) ? fields : null);
      else if (action === 7) {
        const hidden = draw(4);
        server.show(String(hidden), ({ owner }) => owner !== hidden);
      } else if (action === 8) server.compact();
      else {
        server.losesAnswer = draw(4) === 0;
        await exchange.run().catch(() => {});
        server.losesAnswer = false;
      }
    }
    // What one sends in the last round, the others have yet to take.
    for (const { exchange } of [...devices, ...devices]) await exchange.run();
    for (const { store } of devices) {
      expect(await store.documents.toArray()).toEqual(server.visible());
      expect([await store.changes.count(), await store.bases.count()]).toEqual([0, 0]);
    }
  },
  60_000,
);

/** A device with one copy per server, which share an outbox. */
function deviceWithCollections(servers: FakeServer[]): LocalCopy[] {
  const outbox = new UserOutbox();
  return servers.map((server, at) => {
    const { store } = device(server);
    const sendAll = () => outbox.send(copy, async () => []);
    const exchange = new Exchange(store, server, undefined, sendAll);
    const copy: LocalCopy = { collection: String(at), store, exchange };
    outbox.copies.add(copy);
    return copy;
  });
}

// Each edit sets its own field from 0 to 1, so that nothing legitimately replaces it.
test.each([1, 2, 3, 4, 5, 6])(
  'no edit disappears with related collections, whole-document saves and a restore (seed %i)',
  async (seed) => {
    const [STEPS, BACKUP_STEP, RESTORE_STEP] = [90, 30, 60];
    // Only the first few documents are edited, so that devices often edit the same one.
    const CONTENDED = 3;
    const draw = seeded(seed);
    const blank = Object.fromEntries(Array.from({ length: STEPS }, (_, at) => [`edit${at}`, 0]));
    const pick = <T>(all: T[]) => all[draw(all.length)] as T;
    const servers = [new FakeServer(), new FakeServer(), new FakeServer()];
    for (const [level, server] of servers.entries()) {
      server.refuses = ({ isDraft }) => isDraft === true;
      server.dangles = ({ parent }) => servers[level - 1]?.documents.has(String(parent)) === false;
    }
    const devices = [deviceWithCollections(servers), deviceWithCollections(servers)];
    const edits: { copy: LocalCopy; level: number; id: string; field: string }[] = [];
    /** Documents that a user deleted, and which of their edits that user had seen. */
    const deletions: { copy: LocalCopy; level: number; id: string; seen: Fields }[] = [];
    let restores: (() => void)[] = [];
    for (let step = 0; step < STEPS; step += 1) {
      if (step === BACKUP_STEP) restores = servers.map((server) => server.backUp());
      if (step === RESTORE_STEP) for (const restore of restores) restore();
      const [copies, level] = [pick(devices), draw(servers.length)];
      const [copy, server] = [copies[level] as LocalCopy, servers[level] as FakeServer];
      const found = pick(await copy.store.documents.limit(CONTENDED).toArray());
      const field = `edit${step}`;
      const write = async (operation: Operation) => {
        await copy.store.edit([operation]);
        edits.push({ copy, level, id: operation.id, field });
      };
      const action = draw(10);
      if (action < 3) {
        server.losesAnswer = draw(4) === 0;
        await copy.exchange.run().catch((error) => expect(error.message).toMatch('network'));
        server.losesAnswer = false;
      } else if (found && action < 7) {
        await write(update(found.id, { ...ownFields(found), [field]: 1, isDraft: false }));
      } else if (found && action === 7 && level === servers.length - 1) {
        await copy.store.edit([{ kind: 'delete', id: found.id }]);
        deletions.push({ copy, level, id: found.id, seen: found });
      } else {
        // Documents are created with a chain of new ancestors, the oldest first.
        const id = `d${step}`;
        for (const [above, { store }] of copies.slice(0, level).entries()) {
          await store.edit([insert(id, { ...blank, parent: id, [field]: 1 })]);
          edits.push({ copy: copies[above] as LocalCopy, level: above, id, field });
        }
        await write(insert(id, { ...blank, parent: id, [field]: 1, isDraft: draw(4) === 0 }));
      }
    }
    const all = devices.flat().reverse();
    for (const { exchange } of [...all, ...all]) await exchange.run();

    const problems = (await Promise.all(all.map(({ store }) => store.problems.toArray()))).flat();
    for (const { copy, level, id, field } of edits) {
      const versions = [
        servers[level]?.documents.get(id),
        ...(await copy.store.problems.toArray()).map(({ mine }) => mine),
        ...problems.filter(({ kept }) => kept === 'mine').map(({ theirs }) => theirs),
        ...deletions.map(({ seen }) => seen),
      ];
      expect(
        versions.some((version) => version?.[field]),
        `${field} of ${id}`,
      ).toBe(true);
    }
    for (const { copy, level, id } of deletions) {
      const isReported = (await copy.store.problems.toArray()).some((one) => one.id === id);
      expect(isReported || !servers[level]?.documents.has(id), `deletion of ${id}`).toBe(true);
    }
    for (const copies of devices)
      for (const [level, { store }] of copies.entries()) {
        expect(await store.documents.toArray()).toEqual(servers[level]?.visible());
        expect([await store.changes.count(), await store.bases.count()]).toEqual([0, 0]);
        // A child is rejected only if its parent is really missing.
        for (const { id, reason } of await store.problems.toArray())
          if (reason?.code === 'reference_violation')
            expect(servers[level - 1]?.documents.has(id), `parent of ${id}`).toBe(false);
      }
  },
  60_000,
);
