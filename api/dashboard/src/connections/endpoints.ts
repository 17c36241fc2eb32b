/** The hosts at which clients reach the cluster, and the CA that verifies them. */
import { otherMembers } from '../api/members';
import type { Schemas } from '../api/request';

export interface PostgresEndpoint {
  /** Each is `host:port`. */
  hosts: string[];
  /** Who issued the hosts' certificates; `none` without TLS. */
  ca: 'none' | 'cluster' | 'system';
  user: string;
  password: string;
}

const HOST = /^.*(?=:\d+$)/;
const WILDCARD_HOST = /^(0\.0\.0\.0|\[::\])(?=:\d+$)/;

/** Returns the URLs of all nodes, or only `pageUrl` if that is a load balancer or a domain. */
export function listHttpUrls(nodes: { http_addr: string }[], pageUrl: string): string[] {
  const page = new URL(pageUrl);
  const isAdvertised = nodes.some(({ http_addr }) => http_addr === page.host);
  // Local nodes advertise 127.0.0.1, so do not mistake localhost for a proxy.
  if (page.hostname === 'localhost' && !isAdvertised) page.hostname = '127.0.0.1';
  return [pageUrl, ...otherMembers(nodes, page, page.pathname.replace(/\/$/, ''))];
}

/** Returns nothing if every PostgreSQL port is closed. `pageHost` is the dashboard's host name. */
export function findPostgresEndpoint(
  list: Pick<Schemas['ConnectionList'], 'nodes' | 'local_url' | 'ca_certificate' | 'domains'>,
  pageHost: string,
): PostgresEndpoint | undefined {
  const advertised = list.nodes.flatMap(
    ({ address }) => address?.replace(WILDCARD_HOST, pageHost) ?? [],
  );
  if (advertised.length === 0) return undefined;
  // A development node reports its connection string. Parse it as HTTP to read the credentials.
  const local = list.local_url ? new URL(list.local_url.replace(/^\w+/, 'http')) : undefined;
  const build = (hosts: string[], ca: PostgresEndpoint['ca']) => ({
    hosts: [...new Set(hosts)],
    ca,
    user: local?.username ?? 'USER',
    password: local?.password ?? 'KEY',
  });
  const withHost = (host: string) => advertised.map((address) => address.replace(HOST, host));

  if (!list.nodes.some(({ address, tls }) => address && tls)) return build(advertised, 'none');
  // The host must match the certificate, and the nodes' own names may not resolve for clients.
  if (list.domains?.includes(pageHost)) return build(withHost(pageHost), 'system');
  if (list.ca_certificate) return build(advertised, 'cluster');
  // The operator has supplied the certificates. If the page came from a node, assume that each node
  // has its own; otherwise, that they all cover the page's host.
  const isNode = advertised.some((address) => address.startsWith(`${pageHost}:`));
  return build(isNode ? advertised : withHost(pageHost), 'system');
}
