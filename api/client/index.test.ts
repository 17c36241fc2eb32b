import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { anyNode } from './index';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

type NodeState = 'healthy' | 'dead' | 'frozen' | 'without a leader';
const POST = { method: 'POST', body: '{}' };

/** Nodes `a` and `b`. `asked` lists the hosts of all requests except health checks. */
function startNodes({ requestMs = 10, checkMs = 10 } = {}) {
  const states: Record<string, NodeState> = { a: 'healthy', b: 'healthy' };
  const asked: string[] = [];
  const sockets: FakeSocket[] = [];
  const send = (url: string, { signal }: RequestInit) =>
    new Promise<Response>((resolve, reject) => {
      const { host, pathname } = new URL(url);
      const isCheck = pathname === '/health/live';
      if (!isCheck) asked.push(host);
      if (states[host] === 'dead') return reject(new TypeError('Failed to fetch'));
      signal?.addEventListener('abort', () => reject(signal.reason));
      const status = !isCheck && states[host] === 'without a leader' ? 503 : 200;
      const respond = () => states[host] !== 'frozen' && resolve(new Response('{}', { status }));
      setTimeout(respond, isCheck ? checkMs : requestMs);
    });
  class FakeSocket {
    sent: any[] = [];
    onopen = () => {};
    onclose = () => {};
    onmessage = (_: { data: string }) => {};
    constructor(readonly url: string) {
      sockets.push(this);
    }
    send(data: string) {
      const [, ref, , event, payload] = JSON.parse(data);
      const state = states[new URL(this.url).host];
      if (event !== 'heartbeat') this.sent.push(payload);
      else if (state !== 'frozen')
        this.push('phx_reply', { response: { ready: state === 'healthy' } }, ref);
    }
    push(event: string, payload: object, ref?: string) {
      this.onmessage({ data: JSON.stringify([null, ref, 'realtime:t', event, payload]) });
    }
    close() {}
  }
  const options = { fetch: send as typeof fetch, WebSocket: FakeSocket };
  const any = anyNode(['http://a', 'http://b'], options);

  /** Returns the status or the error's name, or `undefined` if there is none after `ms`. */
  async function request(path: string, ms = 5_000) {
    let result: number | string | undefined;
    any(`http://a${path}`, POST).then(
      ({ status }) => (result = status),
      ({ name }) => (result = name),
    );
    await vi.advanceTimersByTimeAsync(ms);
    return result;
  }

  /** Opens a socket and sends a join. */
  function connect() {
    const client = new any('ws://a/realtime/v1/websocket?vsn=2.0.0');
    const server = sockets.at(-1) as FakeSocket;
    const received: any[] = [];
    client.onmessage = ({ data }) => received.push(JSON.parse(data)[4]);
    server.onopen();
    const config = { postgres_changes: [{ event: '*' }] };
    const emit = (event: string) =>
      client.send(JSON.stringify(['1', '1', 'realtime:t', event, { config }]));
    emit('phx_join');
    return {
      client,
      server,
      received,
      emit,
      accept: () => server.push('phx_reply', { status: 'ok' }, '1'),
      report: (revision: number) =>
        server.push('system', { revision, message: 'all changes up to `revision` have been sent' }),
      change: (revision: number, position: number) =>
        server.push('postgres_changes', { ids: [1], data: { revision, position } }),
    };
  }
  return { states, asked, request, connect };
}

describe('requests', () => {
  test.each([
    ['frozen', '/rest/v1/t', 200, ['a', 'b']],
    ['frozen', '/offline/v1/c/pull', 200, ['a', 'b']],
    ['frozen', '/storage/v1/object/b/o', 200, ['b']],
    ['dead', '/auth/v1/signup', 200, ['b']],
    ['without a leader', '/storage/v1/object/b/o', 200, ['a', 'b']],
    ['without a leader', '/functions/v1/f', 503, ['a']],
  ] as const)('leave a node that is %s: %s', async (state, path, status, hosts) => {
    const { states, asked, request } = startNodes();
    states.a = state;
    expect([await request(path), await request(path)]).toEqual([status, 200]);
    expect(asked).toEqual([...hosts, 'b']);
  });

  test('fail without a retry if the node freezes during an upload', async () => {
    const { states, asked, request } = startNodes({ requestMs: 200 });
    setTimeout(() => (states.a = 'frozen'), 100);
    expect(await request('/storage/v1/object/b/o')).toBe('TimeoutError');
    expect(asked).toEqual(['a']);
  });

  test.each([10, 3_000])('wait for a slow response (health check: %i ms)', async (checkMs) => {
    const { asked, request } = startNodes({ requestMs: 20_000, checkMs });
    expect(await request('/functions/v1/f', 30_000)).toBe(200);
    expect(await request('/offline/v1/c/pull', 30_000)).toBe(200);
    expect(asked).toEqual(['a', 'a']);
  });

  test('of offline sync fail at once without a network', async () => {
    const { states, asked, request } = startNodes();
    Object.assign(states, { a: 'dead', b: 'dead' });
    expect(await request('/offline/v1/c/pull', 10)).toBe('TypeError');
    expect(asked).toEqual(['a', 'b']);
  });
});

describe('channels', () => {
  test.each(['frozen', 'without a leader'] as const)('resume after a node is %s', async (state) => {
    const { states, connect } = startNodes();
    const first = connect();
    first.accept();
    first.report(7);
    first.change(8, 0);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(first.client.readyState).toBe(first.client.OPEN);
    states.a = state;
    await vi.advanceTimersByTimeAsync(3_500);
    expect(first.client.readyState).toBe(first.client.CLOSED);

    const second = connect();
    expect(new URL(second.server.url).host).toBe('b');
    expect(second.server.sent).toMatchObject([{ resume: { since: 7 } }]);
    second.accept();
    second.report(7);
    second.change(8, 0);
    second.change(8, 1);
    expect(second.received).toMatchObject([{ status: 'ok' }, { data: { position: 1 } }]);
  });

  test('keep their position after a join timeout, but not after leaving', () => {
    const { connect } = startNodes();
    const first = connect();
    first.accept();
    first.report(7);
    first.server.onclose();
    const { emit, accept, server } = connect();
    for (const resume of [{ since: 7 }, {}]) {
      emit('phx_leave');
      emit('phx_join');
      expect(server.sent.at(-1).resume).toEqual(resume);
      accept();
    }
  });

  test('ask for a reload if their position is ambiguous', () => {
    const { connect } = startNodes();
    for (const [index, { accept, report, server }] of [connect(), connect()].entries()) {
      accept();
      report(7 + index);
      server.onclose();
    }
    for (const { accept, received } of [connect(), connect()]) {
      accept();
      expect(received.at(-1).code).toBe('compacted');
    }
  });
});

test.each([
  ['a lost connection', () => Promise.reject(new TypeError('Failed to fetch')), true],
  ['a 503 of the function', async () => new Response('', { status: 503 }), true],
  ['a 503 of the node', async () => new Response('{"code":"no_leader"}', { status: 503 }), false],
  [
    'a 503 that the function passes on',
    async () =>
      new Response('{"code":"no_leader"}', { status: 503, headers: { 'x-relay-error': 'false' } }),
    true,
  ],
  [
    'a refused connection',
    () => Promise.reject(new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } })),
    false,
  ],
])('an rpc after %s says whether it may have run', async (_, fail, isMarked) => {
  const marks: boolean[] = [];
  const send = (url: string, { headers }: RequestInit) => {
    marks.push(new Headers(headers).has('aerodb-retry'));
    return url.startsWith('http://a') ? fail() : Promise.resolve(new Response('{}'));
  };
  for (const init of [POST, { method: 'GET' }]) {
    const any = anyNode(['http://a', 'http://b'], { fetch: send as typeof fetch });
    expect((await any('http://a/rest/v1/rpc/charge', init)).status).toBe(200);
  }
  expect(marks).toEqual([false, isMarked, false, isMarked]);
});
