/** Keys of programs. */
import { queryOptions, useQuery, useQueryClient } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { read, type Schemas, write } from '../api/request';

export type Key = Schemas['Key'];

export const keys = queryOptions({
  queryKey: ['keys'],
  queryFn: async ({ signal }) => (await read<Schemas['Keys']>('/admin/api-keys', signal)).items,
  refetchInterval: 10_000,
});

/** Publishable keys as their text, by id. They are public: every visitor of an app has them. */
export function usePublishableKeys(): Record<string, string> {
  const readable = useAccess('settings') !== 'none';
  const { data: listed = [] } = useQuery({ ...keys, enabled: readable });
  const ended = ({ expires_at }: Key) => expires_at && Date.parse(expires_at) < Date.now();
  const found = listed.flatMap((one): [string, string][] =>
    one.key && !ended(one) ? [[one.id, one.key]] : [],
  );
  return Object.fromEntries(found);
}

/** Creates a key. The answer has its text. */
export function useCreateKey(): (body: Parameters<typeof write>[2]) => Promise<Schemas['MadeKey']> {
  const client = useQueryClient();
  return async (body) => {
    const { value } = await write<Schemas['MadeKey']>('POST', '/admin/api-keys', body);
    await client.invalidateQueries({ queryKey: keys.queryKey });
    return value;
  };
}
