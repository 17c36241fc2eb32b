/** Connection code for PostgreSQL clients. */
import { quoted } from '../ui/snippets';
import type { PostgresEndpoint } from './endpoints';

export const CA_FILE = 'ca.crt';
/** A frozen node closes no socket, so only a timeout makes a driver try the next host. */
const TIMEOUT_SECONDS = 2;

interface Driver {
  name: string;
  format: (endpoint: PostgresEndpoint) => string;
  note?: string;
}

const TLS_PARAMETERS = {
  none: '',
  cluster: `&sslmode=verify-full&sslrootcert=${CA_FILE}`,
  system: '&sslmode=verify-full',
};

function formatUrl({ user, password, hosts, ca }: PostgresEndpoint): string {
  const parameters = `connect_timeout=${TIMEOUT_SECONDS}${TLS_PARAMETERS[ca]}`;
  return `postgresql://${user}:${password}@${hosts.join(',')}/postgres?${parameters}`;
}

const formatLiteral = (endpoint: PostgresEndpoint) => JSON.stringify(formatUrl(endpoint));

function formatPsql(endpoint: PostgresEndpoint): string {
  if (endpoint.ca !== 'system') return `psql ${quoted(formatUrl(endpoint))}`;
  return `# Before psql 16, replace "system" with the path of the system's CA bundle.
psql ${quoted(`${formatUrl(endpoint)}&sslrootcert=system`)}`;
}

function formatPsycopg(endpoint: PostgresEndpoint): string {
  const url = formatLiteral(endpoint);
  if (endpoint.ca !== 'system') return `import psycopg\n\nconnection = psycopg.connect(${url})`;
  // The OpenSSL in psycopg's wheels may not find the system's CAs.
  return `import certifi
import psycopg

connection = psycopg.connect(${url}, sslrootcert=certifi.where())`;
}

const formatPostgresJs = (endpoint: PostgresEndpoint) => `import postgres from "postgres";

const sql = postgres(${formatLiteral(endpoint)});`;

const formatNodePostgres = (endpoint: PostgresEndpoint) => `import pg from "pg";

const pool = new pg.Pool({
  connectionString: ${formatLiteral({ ...endpoint, hosts: endpoint.hosts.slice(0, 1) })},
  connectionTimeoutMillis: ${TIMEOUT_SECONDS * 1000},
});`;

function formatJdbc({ user, password, hosts, ca }: PostgresEndpoint): string {
  // `connectTimeout` covers only the TCP handshake, which the kernel of a frozen node completes.
  const timeouts = `connectTimeout=${TIMEOUT_SECONDS}&sslResponseTimeout=${TIMEOUT_SECONDS * 1000}`;
  const factory = ca === 'system' ? '&sslfactory=org.postgresql.ssl.DefaultJavaSSLFactory' : '';
  const parameters = timeouts + TLS_PARAMETERS[ca] + factory;
  return `var url = ${JSON.stringify(`jdbc:postgresql://${hosts.join(',')}/postgres?${parameters}`)};
var connection = java.sql.DriverManager.getConnection(url, "${user}", "${password}");`;
}

const formatPgx = (endpoint: PostgresEndpoint) => `// import "github.com/jackc/pgx/v5/pgxpool"
pool, err := pgxpool.New(ctx, ${formatLiteral(endpoint)})`;

export const DRIVERS: Driver[] = [
  { name: 'psql', format: formatPsql },
  { name: 'postgres.js', format: formatPostgresJs, note: 'This code is for postgres.js 4.' },
  {
    name: 'node-postgres',
    format: formatNodePostgres,
    note: 'node-postgres and Prisma accept only one host. For failover, it must be a load balancer.',
  },
  { name: 'psycopg', format: formatPsycopg },
  {
    name: 'JDBC',
    format: formatJdbc,
    note: 'JDBC tries one IP address per host. For failover, a single host must be a load balancer.',
  },
  { name: 'pgx', format: formatPgx },
];
