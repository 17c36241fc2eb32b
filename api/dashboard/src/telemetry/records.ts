/** Records of all nodes: failed and slow requests, log lines, events, output of functions. */
import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query';
import { read, type Schemas, url } from '../api/request';
import type { Period } from './period';

export type LogRecord = Schemas['LogRecord'];
export type LogPage = Schemas['LogPage'];

const REFRESH_MS = 5_000;
const LONG_REFRESH_MS = 30_000;
const LONG_S = 3_600;

/** How often records are asked for: a long time takes the nodes longer, and the past stays as it is. */
const refresh = (period: Period) =>
  period.isOver ? false : period.seconds > LONG_S ? LONG_REFRESH_MS : REFRESH_MS;

/** Conditions of `GET /admin/logs`. */
export interface RecordFilter {
  level?: string;
  name?: string;
  node?: string;
  request_id?: string;
  caller?: string;
  status?: string;
  text?: string;
  /** The number of entries in a page. */
  limit?: number;
}

/** Pages of records of the chosen time, the newest first. */
export const records = (filter: RecordFilter, period: Period) =>
  infiniteQueryOptions({
    queryKey: ['records', filter, period.key],
    queryFn: ({ pageParam, signal }) => {
      const { from, to } = period.bounds();
      const conditions = { ...filter, since: from, until: to, cursor: pageParam || undefined };
      return read<LogPage>(url('/admin/logs', conditions), signal);
    },
    initialPageParam: '',
    getNextPageParam: (page) => page.next_cursor,
    // Whoever looks further back reads, and every page would be read again.
    refetchInterval: ({ state }) => ((state.data?.pages.length ?? 0) > 1 ? false : refresh(period)),
  });

/** The newest failed requests. */
export const newestFailures = (period: Period, limit: number) =>
  queryOptions({
    queryKey: ['records', 'failures', period.key, limit],
    queryFn: ({ signal }) => {
      const { from, to } = period.bounds();
      const conditions = { name: 'request', level: 'warn', since: from, until: to, limit };
      return read<LogPage>(url('/admin/logs', conditions), signal);
    },
    refetchInterval: refresh(period),
  });

/** All that is known of a request, on all nodes, whenever it was. */
export const recordsOf = (request: string) =>
  queryOptions({
    queryKey: ['records', 'of', request],
    queryFn: ({ signal }) => read<LogPage>(url('/admin/logs', { request_id: request }), signal),
  });

/** A field as text. */
export const fieldText = (record: LogRecord, name: string): string => {
  const value = (record.fields as Record<string, unknown> | undefined)?.[name];
  return value === undefined || value === null ? '' : String(value);
};

/** The log fields that name the placeholders of a route. */
const ROUTE_FIELDS: Record<string, string> = {
  '{collection}': 'collection',
  '{bucket}': 'bucket',
  '{name}': 'function',
};

/** The error code that the client received: the SQLSTATE if there is one. */
export const errorCode = (record: LogRecord): string =>
  fieldText(record, 'sqlstate') || fieldText(record, 'code');

/** The method and route of a request, with the names that were logged. Other values never are. */
export function requestText(record: LogRecord): string {
  const route = fieldText(record, 'route')
    .split('/')
    .map((part) => fieldText(record, ROUTE_FIELDS[part] ?? '') || part)
    .join('/');
  return `${fieldText(record, 'method')} ${route === 'unmatched' ? 'an unknown path' : route}`;
}
