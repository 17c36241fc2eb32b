import { expect, test } from 'vitest';
import { findPostgresEndpoint, listHttpUrls } from './endpoints';

const hosts = ['db1:5432', 'db2:5432'];
const listNodes = (tls: boolean) =>
  [null, ...hosts].map((address, node) => ({ node, address, tls }));
const ownCa = { ca_certificate: 'PEM' };
const acme = { ...ownCa, domains: ['db.example'] };

test.each([
  ['no TLS', { nodes: listNodes(false) }, 'proxy', hosts, 'none'],
  ["the cluster's CA", ownCa, 'proxy', hosts, 'cluster'],
  ['ACME', acme, 'db.example', ['db.example:5432'], 'system'],
  ['ACME, opened at a node', acme, 'db2', hosts, 'cluster'],
  ['a certificate for each node', {}, 'db2', hosts, 'system'],
  ['a certificate for a domain', {}, 'db.example', ['db.example:5432'], 'system'],
])('PostgreSQL hosts match their certificates with %s', (_, list, page, hosts, ca) => {
  const endpoint = findPostgresEndpoint({ nodes: listNodes(true), ...list }, page);
  expect(endpoint).toMatchObject({ hosts, ca });
});

test('closed ports have no endpoint', () => {
  expect(findPostgresEndpoint({ nodes: [{ node: 1, tls: true }] }, 'db1')).toBeUndefined();
});

test('apps get the URL of every node, unless a proxy is in front', () => {
  const nodes = [{ http_addr: '127.0.0.1:7401' }, { http_addr: '127.0.0.1:7402' }];
  for (const url of ['http://127.0.0.1:7401', 'http://localhost:7401'])
    expect(listHttpUrls(nodes, url)).toEqual([url, 'http://127.0.0.1:7402']);
  for (const url of ['https://db.example', 'http://127.0.0.1:7401/db'])
    expect(listHttpUrls(nodes, url)).toEqual([url]);
});
