/** Alert rules for common problems, which need only a threshold. */
import { duration } from '../ui/format';
import type { AlertRule } from './alerts';

const REQUEST_SECONDS = 'aerodb_http_request_duration_seconds';
const APP_ROUTES = '/api/*|/rest/v1/*|/auth/v1/*|/storage/v1/*|/functions/v1/*|/transactions*';

export interface AlertPreset {
  /** The default name of the rule. */
  id: string;
  label: string;
  /** Completes "Alert when". */
  description: string;
  unit: string;
  /** The suggested threshold, in `unit`. */
  threshold: number;
  build(threshold: number): Pick<AlertRule, 'summary' | 'advice' | 'conditions' | 'by'>;
}

export const PRESETS: AlertPreset[] = [
  {
    id: 'error_rate',
    label: 'Error rate',
    description: 'more app requests than this fail with status 5xx',
    unit: 'per second',
    threshold: 0.5,
    build: (above) => ({
      summary: '{value} requests per second are failing with status 5xx.',
      advice: "Find the requests and their errors on the dashboard's Requests page.",
      conditions: [
        {
          metric: `${REQUEST_SECONDS}_count`,
          function: 'rate',
          labels: { status_class: '5xx', route: APP_ROUTES },
          above,
        },
      ],
    }),
  },
  {
    id: 'latency',
    label: 'Latency',
    description: 'the slowest 1% of app requests take longer than this',
    unit: 'ms',
    threshold: 500,
    build: (milliseconds) => ({
      summary: 'The p99 latency of app requests is {value} s.',
      advice: "Check the dashboard's Query performance and Requests pages.",
      conditions: [
        {
          metric: REQUEST_SECONDS,
          function: 'quantile',
          quantile: 0.99,
          labels: { route: APP_ROUTES },
          above: milliseconds / 1000,
        },
      ],
    }),
  },
  {
    id: 'disk_space',
    label: 'Disk space',
    description: 'a node has less free disk space than this',
    unit: '%',
    threshold: 25,
    build: (percent) => ({
      summary: 'Node {node} is low on disk space: {percent} is free.',
      advice: 'Free or add disk space. `aerodb collection stats` shows usage.',
      by: ['node'],
      conditions: [
        {
          metric: 'aerodb_disk_free_bytes',
          divided_by: 'aerodb_disk_size_bytes',
          below: percent / 100,
        },
      ],
    }),
  },
  {
    id: 'replication_lag',
    label: 'Replication lag',
    description: 'a node is further behind the leader than this',
    unit: 's',
    threshold: 5,
    build: (above) => ({
      summary: 'Node {peer} is {value} s behind the leader.',
      advice: "Check that the node is running, and compare its fsync latency with the others'.",
      by: ['peer'],
      conditions: [{ metric: 'aerodb_replication_lag_seconds', combine: 'max', above }],
    }),
  },
];

/** `wanted`, with a number if a rule already has that name. */
export function findFreeName(wanted: string, taken: string[]): string {
  let name = wanted;
  for (let number = 2; taken.includes(name); number += 1) name = `${wanted}_${number}`;
  return name;
}

/** A rule's summary with its threshold and general terms in place of the placeholders. */
export function describeRule({ summary, conditions }: AlertRule): string {
  const { above, below } = conditions[0] ?? {};
  const [comparison, limit] = above == null ? ['less than', below ?? 0] : ['more than', above];
  const isWholeMinutes = limit > 0 && limit % 60 === 0;
  const text = summary
    .replace(
      /\{value\} s\b/g,
      `${comparison} ${isWholeMinutes ? duration(limit * 1000) : `${limit} s`}`,
    )
    .replaceAll('{value}', `${comparison} ${limit}`)
    .replaceAll('{percent}', `${comparison} ${Number((limit * 100).toFixed(2))}%`)
    .replace(/(?:\bnode )?\{(?:node|peer)\}/gi, 'a node')
    .replace(/\{(\w+)\}/g, (_, label: string) => `${/^[aeiou]/.test(label) ? 'an' : 'a'} ${label}`);
  const startsWithPlaceholder = /^(node )?\{/i.test(summary);
  return startsWithPlaceholder ? text.charAt(0).toUpperCase() + text.slice(1) : text;
}
