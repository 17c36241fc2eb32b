/** Alerts: rules, receivers, and what has happened. */
import { queryOptions } from '@tanstack/react-query';
import type { Json } from '../api/json';
import { read, type Schemas, step, write } from '../api/request';

export type AlertOverview = Schemas['AlertOverview'];
export type AlertRule = Schemas['AlertRule'];

export const alerts = queryOptions({
  queryKey: ['alerts'],
  queryFn: ({ signal }) => read<AlertOverview>('/admin/alerts', signal),
  refetchInterval: 10_000,
});

const path = (kind: string, name: string) => `/admin/alerts/${kind}/${step(name)}`;

export const putRule = (name: string, rule: AlertRule) =>
  write('PUT', path('rules', name), rule as never);
export const deleteRule = (name: string) => write('DELETE', path('rules', name));
export const deleteReceiver = (name: string) => write('DELETE', path('receivers', name));
export const tryReceiver = (name: string) => write('POST', `${path('receivers', name)}/test`, {});
export const silence = (name: string, minutes: number) =>
  write('PUT', path('silences', name), { minutes });
export const endSilence = (name: string) => write('DELETE', path('silences', name));

export const isWebhook = (address: string) => /^https?:/.test(address);

/** Adds a receiver, and returns the signing secret of a webhook. */
export async function putReceiver(
  name: string,
  address: string,
  isSlack: boolean,
): Promise<string | undefined> {
  const webhook: Json = isSlack ? { url: address, format: 'slack' } : { url: address };
  const body: Json = isWebhook(address) ? webhook : { email: address };
  const { value } = await write<Schemas['ShownReceiver']>('PUT', path('receivers', name), body);
  return value.secret ?? undefined;
}
