import { expect, test } from 'vitest';
import type { LogRecord } from '../telemetry/records';
import { describeEntry, describeSource, SOURCE_NAMES } from './entries';

const describe = (name: string, text: string, fields: object) =>
  describeEntry({ name, text, fields, node: 1, level: 'info', time: '' } as LogRecord);

test('sources are named without Rust modules', () => {
  const check = (name: string, expected: string) => expect(describeSource(name)).toBe(expected);
  check('aerodb_raft::start::bootstrap', 'Replication');
  check('openraft::engine', 'Replication');
  check('aerodb_api_auth', 'Auth');
  check('aerodb_newer_crate', 'Server');
  check('rustls::server', 'Server');
  check('leader_elected', 'Leader elected');
  check('sql_upgrade_failed', 'SQL upgrade failed');
});

test('the choices of the source filter have distinct labels', () => {
  expect(new Set(SOURCE_NAMES.map(describeSource)).size).toBe(SOURCE_NAMES.length);
});

test('a request reads as a sentence, followed by its cause', () => {
  const request = { method: 'POST', route: '/rest/v1/{collection}', status: 409, ms: 2.54 };
  const cause = { collection: 'seats', sqlstate: '23505', message: 'duplicate key', stages: [] };
  expect(describe('request', 'Conflict', { ...request, ...cause })).toEqual({
    message: 'Conflict: POST /rest/v1/seats returned 409 in 2.5 ms',
    details: ['23505: duplicate key', 'collection: seats'],
  });
});

test('other entries keep their text, and name a node only if it is another one', () => {
  expect(describe('function', 'a::b\n  at c', { node: 1, took_ms: 3 })).toEqual({
    message: 'a::b\n  at c',
    details: ['took ms: 3'],
  });
  expect(describe('peer_unreachable', '', { node: 2 }).details).toEqual(['node: 2']);
});
