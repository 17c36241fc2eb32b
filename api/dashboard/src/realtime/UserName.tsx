import { useQuery } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { PageLink } from '../ui/PageLink';
import { CallerName } from '../users/CallerName';
import { nameOf, user as userQuery } from '../users/users';
import { userOf } from './connections';

const PAUSE_MS = 300_000;
const ROLES: Record<string, string> = { anon: 'anonymous', service_role: 'service key' };

/** Who has a connection: a user by the address, or a key. */
export function UserName({ user, role }: { user: string; role: string }) {
  const id = userOf(user);
  const readable = useAccess('users') !== 'none';
  const { data } = useQuery({
    ...userQuery(id ?? ''),
    enabled: readable && id !== undefined,
    staleTime: PAUSE_MS,
  });
  if (!id) return <>{ROLES[role] ?? <CallerName id={user} />}</>;
  if (!data) return <CallerName id={user} />;
  return (
    <PageLink size="sm" to="/users" search={{ user: id }}>
      {nameOf(data)}
    </PageLink>
  );
}
