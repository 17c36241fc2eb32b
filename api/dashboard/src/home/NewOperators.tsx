import { Alert, Text } from '@mantine/core';
import { useLocalStorage } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { useAccess, useAccount } from '../api/account';
import { read, url } from '../api/request';
import { useDeployment } from '../frame/deployment';
import { time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { CallerName } from '../users/CallerName';

/** How long a grant is shown unless it is dismissed. */
const SHOWN_MS = 7 * 86_400_000;
const GRANTS_MAX = 10;
const ACTION = 'operator_granted';
/** The admin that a local cluster creates for itself when it first starts. */
const FIRST_ADMIN = 'admin@localhost';

interface Grant {
  id: string;
  time: string;
  actor: string;
  target: string;
  detail: { email: string | null; operator_role: string };
}

/** Users who recently got an operator role. Apps can grant `admin` by mistake. */
export function NewOperators() {
  const account = useAccount();
  const { deployment, isLoading } = useDeployment();
  const [dismissedUntil, dismiss] = useLocalStorage({
    key: 'aerodb.operators-seen',
    defaultValue: '',
  });
  const { data } = useQuery({
    queryKey: ['users', 'operator-grants'],
    queryFn: ({ signal }) => {
      const since = new Date(Date.now() - SHOWN_MS).toISOString();
      const path = url('/admin/audit', { action: ACTION, since, limit: GRANTS_MAX });
      return read<{ items: Grant[] }>(path, signal);
    },
    enabled: useAccess('admins') !== 'none',
  });
  const isExpected = ({ target, detail }: Grant) =>
    target === account?.id || (deployment?.kind === 'local' && detail.email === FIRST_ADMIN);
  const grants = (data?.items ?? []).filter(
    (grant) => grant.time > dismissedUntil && !isExpected(grant),
  );
  const [newest] = grants;
  if (!newest || isLoading) return null;
  return (
    <Alert
      color="yellow"
      role="status"
      title="New cluster operators"
      withCloseButton
      closeButtonLabel="Dismiss"
      onClose={() => dismiss(newest.time)}
    >
      {grants.map(({ id, time: grantedAt, actor, target, detail }) => (
        <Text key={id} size="sm" component="div">
          {detail.email ?? target} became {detail.operator_role} on {time(grantedAt)}, granted by{' '}
          <CallerName id={actor} />
        </Text>
      ))}
      <Text size="sm">
        Policies do not apply to operators. For administrators of your app, use another role.{' '}
        <PageLink to="/audit" search={{ action: ACTION }} size="sm" c="inherit" underline="always">
          Show all grants
        </PageLink>
      </Text>
    </Alert>
  );
}
