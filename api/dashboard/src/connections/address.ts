/** Connection strings for PostgreSQL clients. */

interface Endpoint {
  address?: string | null;
  tls: boolean;
}

const WILDCARD_HOST = /^(0\.0\.0\.0|\[::\])(?=:\d+$)/;

/** Undefined if every port is closed. Certificates and wildcard addresses need `pageHost`. */
export function formatConnectionString(nodes: Endpoint[], pageHost: string): string | undefined {
  const open = nodes.find(({ address }) => address);
  if (!open?.address) return undefined;
  const host = open.address.replace(open.tls ? /^.*(?=:\d+$)/ : WILDCARD_HOST, pageHost);
  return `postgresql://USER:KEY@${host}/postgres${open.tls ? '?sslmode=verify-full' : ''}`;
}
