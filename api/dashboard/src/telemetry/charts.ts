/** The built-in charts. Several pages show some of them. */
import type { ChartDefinition, MetricLine } from './MetricChart';
import { APP_ROUTES, type Labels, type MetricQuestion } from './metrics';

export const REQUEST_SECONDS = 'aerodb_http_request_duration_seconds';
const STATEMENT_SECONDS = 'aerodb_postgres_statement_duration_seconds';

const MILLISECONDS = { unit: 'ms', scale: 1000 };
const GIGABYTES = { unit: 'GB', scale: 1e-9 };

const STATUS_CLASSES: Record<string, { name: string; color: string }> = {
  '1xx': { name: 'upgraded to WebSocket', color: '#8b5cf6' },
  '2xx': { name: 'succeeded', color: '#2f9e6e' },
  '3xx': { name: 'redirected or not modified', color: '#3b82f6' },
  '4xx': { name: 'rejected', color: '#e8930c' },
  '5xx': { name: 'failed', color: '#e03131' },
};

/** The SQLSTATE classes that nodes count separately. */
const SQLSTATE_CLASSES: Record<string, string> = {
  '08': 'connection',
  '0A': 'not supported',
  '22': 'invalid data',
  '23': 'constraint violation',
  '25': 'transaction state',
  '28': 'authorization',
  '40': 'conflict or deadlock',
  '42': 'syntax or access',
  '53': 'out of resources',
  '54': 'limit exceeded',
  '55': 'lock or object state',
  '57': 'canceled',
  P0: 'raised by a function',
  XX: 'internal',
};

const byNode = (question: MetricQuestion): MetricLine[] => [
  { question: { ...question, by: ['node'] }, name: ({ node }) => `node ${node}` },
];

const byPeer = (metric: string): MetricLine[] => [
  { question: { metric, by: ['peer'], combine: 'max' }, name: ({ peer }) => `node ${peer}` },
];

const byStatus = (labels: Labels): MetricLine[] => [
  {
    question: {
      metric: `${REQUEST_SECONDS}_count`,
      function: 'rate',
      by: ['status_class'],
      labels,
    },
    name: ({ status_class = '' }) =>
      `${status_class} ${STATUS_CLASSES[status_class]?.name ?? ''}`.trim(),
    color: ({ status_class = '' }) => STATUS_CLASSES[status_class]?.color,
  },
];

const percentiles = (question: MetricQuestion): MetricLine[] =>
  [50, 99].map((percent) => ({
    question: { ...question, function: 'quantile', quantile: percent / 100 },
    name: () => `p${percent}`,
  }));

export const CHARTS = {
  requestsByStatus: { title: 'Requests', unit: '/s', lines: byStatus(APP_ROUTES) },
  requestsByNode: {
    title: 'Requests',
    unit: '/s',
    lines: byNode({ metric: `${REQUEST_SECONDS}_count`, function: 'rate', labels: APP_ROUTES }),
  },
  requestLatency: {
    title: 'Latency',
    ...MILLISECONDS,
    lines: percentiles({ metric: REQUEST_SECONDS, labels: APP_ROUTES }),
  },
  requestErrors: {
    title: 'Errors',
    unit: '/s',
    lines: byStatus({ ...APP_ROUTES, status_class: '4xx|5xx' }),
    emptyText: 'No errors in this period.',
  },
  statements: {
    title: 'Statements',
    unit: '/s',
    lines: byNode({ metric: `${STATEMENT_SECONDS}_count`, function: 'rate' }),
  },
  statementLatency: {
    title: 'Statement latency',
    ...MILLISECONDS,
    lines: percentiles({ metric: STATEMENT_SECONDS }),
    emptyText: 'No statements in this period.',
  },
  statementErrors: {
    title: 'SQL errors',
    unit: '/s',
    lines: [
      {
        question: { metric: 'aerodb_postgres_errors_total', function: 'rate', by: ['class'] },
        name: ({ class: code = '' }) => `${code} ${SQLSTATE_CLASSES[code] ?? ''}`.trim(),
      },
    ],
    emptyText: 'No errors in this period.',
  },
  openTransactions: {
    title: 'Open transactions',
    unit: '',
    lines: [{ question: { metric: 'aerodb_transactions_open' }, name: () => 'open' }],
  },
  lockWaiters: {
    title: 'Waiting for a lock',
    unit: '',
    lines: [{ question: { metric: 'aerodb_lock_waiters' }, name: () => 'statements and writes' }],
  },
  lockWaitTime: {
    title: 'Lock wait time',
    ...MILLISECONDS,
    lines: percentiles({ metric: 'aerodb_lock_wait_duration_seconds' }),
    emptyText: 'No lock waits in this period.',
  },
  replicationLag: {
    title: 'Replication lag',
    unit: 's',
    lines: byPeer('aerodb_replication_lag_seconds'),
  },
  entriesBehind: {
    title: 'Log entries behind',
    unit: '',
    lines: byPeer('aerodb_replication_lag_entries'),
  },
  diskSync: {
    title: 'p99 disk sync latency',
    ...MILLISECONDS,
    lines: byNode({ metric: 'aerodb_log_fsync_duration_seconds', function: 'quantile' }),
  },
  cpu: {
    title: 'CPU',
    unit: '%',
    scale: 100,
    lines: byNode({ metric: 'aerodb_processor_seconds_total', function: 'rate' }),
  },
  memory: {
    title: 'Memory',
    ...GIGABYTES,
    lines: byNode({ metric: 'process_resident_memory_bytes' }),
  },
  freeDisk: {
    title: 'Free disk space',
    ...GIGABYTES,
    lines: byNode({ metric: 'aerodb_disk_free_bytes' }),
  },
} satisfies Record<string, ChartDefinition>;
