import { Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { ApiError } from '../api/request';
import { keys } from '../keys/keys';
import { PageLink } from '../ui/PageLink';
import { nameOf, user } from './users';

const USER = 'user ';
const FUNCTION = 'function ';
/** Ids of keys are digests. */
const KEY = /^[0-9a-f]{64}$/;
const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
/** Names seldom change, and a list has many of them. */
const NAME_AGE_MS = 300_000;

/** A user or a key by its id, with the name where one is known. The id is shown on hover. */
export function CallerName({ id }: { id: string }) {
  const readsKeys = useAccess('settings') !== 'none';
  const readsUsers = useAccess('users') !== 'none';
  const { data = [], isLoading } = useQuery({ ...keys, enabled: readsKeys });
  const key = data.find((known) => known.id === id);
  const who = id.startsWith(USER) ? id.slice(USER.length) : UUID.test(id) ? id : undefined;
  if (key) return <span title={id}>key “{key.name}”</span>;
  if (id.startsWith(FUNCTION))
    return (
      <PageLink size="sm" to="/functions/$name" params={{ name: id.slice(FUNCTION.length) }}>
        {id}
      </PageLink>
    );
  if (who && readsUsers) return <UserName id={who} />;
  if (isLoading && KEY.test(id)) return <span title={id}>…</span>;
  return (
    <Text size="sm" className="cut" maw={180} title={id}>
      {id}
    </Text>
  );
}

function UserName({ id }: { id: string }) {
  const { data, error } = useQuery({
    ...user(id),
    staleTime: NAME_AGE_MS,
    retry: false,
  });
  if (error instanceof ApiError && error.status === 404)
    return (
      <Text size="sm" c="dimmed" title={id}>
        a deleted user
      </Text>
    );
  return (
    <span title={id}>
      <PageLink size="sm" to="/users" search={{ user: id }}>
        {data ? nameOf(data) : `user …${id.slice(-8)}`}
      </PageLink>
    </span>
  );
}
