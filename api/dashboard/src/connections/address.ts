/** Connection strings for PostgreSQL clients. */

interface Endpoint {
  address?: string | null;
  tls: boolean;
}

const WILDCARD_HOST = /^(0\.0\.0\.0|\[::\])(?=:\d+$)/;

/**
 * Returns the connection string of the first node with an open PostgreSQL port, if there is one.
 * `pageHost`, the dashboard's own host, replaces a wildcard address. With TLS it replaces any host,
 * because the name must match the certificate.
 */
export function formatConnectionString(nodes: Endpoint[], pageHost: string): string | undefined {
  const open = nodes.find(({ address }) => address);
  if (!open?.address) return undefined;
  const host = open.address.replace(open.tls ? /^.*(?=:\d+$)/ : WILDCARD_HOST, pageHost);
  return `postgresql://USER:KEY@${host}/postgres${open.tls ? '?sslmode=verify-full' : ''}`;
}
