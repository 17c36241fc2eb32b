import { expect, test } from 'vitest';
import { isLocalCluster } from './deployment';

const node = (http: string, peer = http) => ({
  http_addr: `${http}:7400`,
  peer_addr: `${peer}:7500`,
});
const LOOPBACK = node('127.0.0.1');

test('several nodes on the machine of the browser are a local cluster', () => {
  for (const page of ['127.0.0.1:7401', 'localhost:7401', '[::1]:7401', 'localhost'])
    expect(isLocalCluster([LOOPBACK, node('localhost'), node('[::1]')], page), page).toBe(true);
});

test('production is not mistaken for a local cluster behind a proxy or a tunnel', () => {
  const tunnel = '127.0.0.1:7400';
  expect(isLocalCluster([LOOPBACK], tunnel)).toBe(false);
  expect(isLocalCluster([LOOPBACK, LOOPBACK], 'db.example')).toBe(false);
  expect(isLocalCluster([LOOPBACK, node('127.0.0.1', '10.0.0.2')], tunnel)).toBe(false);
  expect(isLocalCluster([LOOPBACK, node('db.example', '127.0.0.1')], tunnel)).toBe(false);
  expect(isLocalCluster([LOOPBACK, node('127.0.0.1.example')], tunnel)).toBe(false);
});
