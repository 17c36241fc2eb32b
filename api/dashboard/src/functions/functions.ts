/** Functions: code that every node runs. */
import { queryOptions } from '@tanstack/react-query';
import type { Json, JsonObject } from '../api/json';
import { fetchFromCluster } from '../api/members';
import { exchange, send, step, url, write } from '../api/request';
import { time } from '../ui/format';

export interface Trigger {
  kind: 'database' | 'signup' | 'cron';
  collection?: string;
  events?: string[];
  filter?: JsonObject;
  /** How events present the rows of a SQL table. */
  form?: 'document' | 'row';
  schedule?: string;
  time_zone?: string;
  /** When a schedule is due next. */
  next_at?: string;
  missed_before?: number;
  /** Of changes that wait: since when, the used part of their room, and why calls fail. */
  waiting_since?: string;
  room_used?: number;
  error?: string;
}

export interface Version {
  version: number;
  kind: 'component' | 'javascript';
  size: number;
  deployed_at: string;
}

export interface Fn {
  name: string;
  version: number;
  kind: Version['kind'];
  size: number;
  access: string | string[];
  env: string[];
  limits: Record<string, number>;
  allowed_hosts: string[] | null;
  triggers: Trigger[];
  versions: Version[];
  updated_at: string;
  stats?: { calls: number; errors: number; duration_ms: number; cpu_ms: number };
}

export interface Line {
  time: string;
  request_id: string;
  node: number;
  stream: string;
  text: string;
}

export interface Invocation {
  time: string;
  request_id: string;
  version: number;
  cause: string;
  node: number;
  status: number | null;
  error: string | null;
  duration_ms: number;
  cpu_ms: number;
  memory_bytes: number;
  /** Whether the component or the JavaScript engine had to be loaded first. */
  cold: boolean;
  /** The memory image that a JavaScript function started from. */
  image?: string | null;
}

/** Whether an invocation had to load its code, or to compile JavaScript for lack of an image. */
export function isColdStart(invocation: Invocation, { versions }: Fn): boolean {
  const { cold, image, version } = invocation;
  const kind = versions.find((one) => one.version === version)?.kind;
  return cold || (kind === 'javascript' && !image);
}

export interface FailedCall {
  id: string;
  event: string;
  cause: string;
  attempts: number;
  error: string | null;
  created_at: string;
  next_at: string | null;
}

const path = (name: string, part = '') => `/admin/functions/${step(name)}${part}`;
const items = async <T>(from: string, signal: AbortSignal): Promise<T[]> =>
  (await exchange<{ items: T[] }>('GET', from, undefined, {}, signal)).items;

export const functions = queryOptions({
  queryKey: ['functions'],
  queryFn: ({ signal }) => items<Fn>('/admin/functions', signal),
  refetchInterval: 5_000,
});

export const fn = (name: string) =>
  queryOptions({
    queryKey: ['functions', name],
    queryFn: ({ signal }) => exchange<Fn>('GET', path(name), undefined, {}, signal),
    refetchInterval: 5_000,
  });

/** What was deployed; null where it is a component. */
export const source = (name: string, version: Version) =>
  queryOptions({
    queryKey: ['functions', name, 'source', version.version],
    queryFn: async ({ signal }) =>
      version.kind === 'component'
        ? null
        : (await send(url(path(name, '/source'), { version: version.version }), { signal })).text(),
    staleTime: Number.POSITIVE_INFINITY,
  });

export const lines = (name: string) =>
  queryOptions({
    queryKey: ['functions', name, 'logs'],
    queryFn: ({ signal }) => items<Line>(url(path(name, '/logs'), { limit: 500 }), signal),
    refetchInterval: 2_000,
  });

/** What one call has printed. Work that goes on after the answer prints later. */
export const linesOf = (name: string, request: string) =>
  queryOptions({
    queryKey: ['functions', name, 'logs', request],
    queryFn: ({ signal }) =>
      items<Line>(url(path(name, '/logs'), { request_id: request, limit: 500 }), signal),
    refetchInterval: 2_000,
    enabled: request !== '',
  });

export const invocations = (name: string) =>
  queryOptions({
    queryKey: ['functions', name, 'invocations'],
    queryFn: ({ signal }) => items<Invocation>(path(name, '/invocations'), signal),
    refetchInterval: 2_000,
  });

export const failures = (name: string) =>
  queryOptions({
    queryKey: ['functions', name, 'failures'],
    queryFn: ({ signal }) => items<FailedCall>(path(name, '/failures'), signal),
    refetchInterval: 5_000,
  });

/** Deploys source or a component. The answer comes once the nodes have loaded it. */
export async function deploy(name: string, code: string | File): Promise<{ version: number }> {
  const component = typeof code !== 'string' && code.name.endsWith('.wasm');
  const type = component ? 'application/wasm' : 'text/javascript';
  const init = { method: 'PUT', headers: { 'Content-Type': type }, body: code };
  return (await send(path(name), init)).json();
}

export const changeFunction = (name: string, change: JsonObject) =>
  write('PATCH', path(name), change);
export const rollBack = (name: string, version: number) =>
  write('POST', path(name, '/rollback'), { version });
export const deleteFunction = (name: string) => write('DELETE', path(name));
export const resend = (name: string, id: string) =>
  write('POST', path(name, `/failures/${step(id)}/resend`));

export interface Webhook {
  name: string;
  url: string;
  triggers: Trigger[];
  /** Only in the answer to its creation. */
  secret?: string;
}

export const webhooks = queryOptions({
  queryKey: ['webhooks'],
  queryFn: ({ signal }) => items<Webhook>('/admin/webhooks', signal),
  refetchInterval: 10_000,
});

export const putWebhook = (name: string, url: string, trigger: Trigger) =>
  exchange<Webhook>('PUT', `/admin/webhooks/${step(name)}`, { url, triggers: [asWanted(trigger)] });
export const deleteWebhook = (name: string) =>
  send(`/admin/webhooks/${step(name)}`, { method: 'DELETE' });

/** Where a webhook's failed calls are, beside those of functions. */
export const ownerOf = (webhook: string): string => `webhook.${webhook}`;

/** A delivery; `request_id` is the id of its event. */
export const deliveries = (name: string) =>
  queryOptions({
    queryKey: ['webhooks', name, 'deliveries'],
    queryFn: ({ signal }) => items<Invocation>(`/admin/webhooks/${step(name)}/deliveries`, signal),
    refetchInterval: 3_000,
  });

export interface WebhookTrial {
  delivered: boolean;
  status: number | null;
  answer: string;
  error: string | null;
  duration_ms: number;
}

export const tryWebhook = (name: string) =>
  exchange<WebhookTrial>('POST', `/admin/webhooks/${step(name)}/test`);
/** Sends what waits for a webhook without a pause. */
export const sendWaiting = (name: string) =>
  exchange('POST', `/admin/webhooks/${step(name)}/resend`);

export interface Answer {
  status: number;
  type: string;
  text: string;
  took_ms: number;
  /** Empty if the node has named none. */
  request_id: string;
}

/** Calls a function as its users do, with the key of this page. Errors are answers, too. */
export async function call(
  name: string,
  method: string,
  body: string,
  key: string | null,
): Promise<Answer> {
  const started = performance.now();
  const hasBody = method !== 'GET' && body !== '';
  const response = await fetchFromCluster(`/functions/v1/${name.split('/').map(step).join('/')}`, {
    method,
    headers: {
      ...(key ? { Authorization: `Bearer ${key}` } : {}),
      ...(hasBody ? { 'Content-Type': 'application/json' } : {}),
    },
    ...(hasBody ? { body } : {}),
  });
  const text = await response.text();
  const type = response.headers.get('Content-Type') ?? '';
  const request_id = response.headers.get('X-Request-Id') ?? '';
  return { status: response.status, type, text, took_ms: performance.now() - started, request_id };
}

export function triggerText(trigger: Trigger): string {
  if (trigger.kind === 'signup') return 'new users';
  if (trigger.kind === 'cron') return `${trigger.schedule} (${trigger.time_zone ?? 'UTC'})`;
  return `${trigger.events?.join(', ') ?? 'every change'} in ${trigger.collection}`;
}

/** What is wrong with a trigger, in words. */
export function triggerProblems(trigger: Trigger): string[] {
  const { waiting_since, room_used = 0, error, missed_before } = trigger;
  const used = `the queue is ${Math.round(room_used * 100)}% full`;
  return [
    waiting_since && `Changes have been pending since ${time(waiting_since)}; ${used}.`,
    error && `Invocations are failing: ${error}`,
    missed_before &&
      `Changes before revision ${missed_before} were dropped because the queue was full.`,
  ].filter((text) => typeof text === 'string');
}

/** A trigger as it is sent back: without what the node says of it. */
export const asWanted = (trigger: Trigger): Json => {
  const { next_at, missed_before, waiting_since, room_used, error, ...wanted } = trigger;
  const { revision: _, ...rest } = wanted as Trigger & { revision?: number };
  return rest as unknown as Json;
};
