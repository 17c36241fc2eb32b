import { Stack, Switch, Text } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { collections } from '../api/queries';
import { useEditable } from '../frame/settings';
import { changeSettings, settings } from '../sign-in/settings';
import { attempt } from '../ui/confirm';
import { PageLink } from '../ui/PageLink';

/** Sign-ups, the first user, and what users may see. */
export function LetUsersIn() {
  const client = useQueryClient();
  const readable = useAccess('settings') !== 'none';
  const editable = useEditable('settings');
  const { data } = useQuery({ ...settings, enabled: readable });
  const [first] = useQuery(collections).data ?? [];
  const change = (signup: boolean) =>
    attempt(
      async () => {
        await changeSettings({ signup });
        await client.invalidateQueries({ queryKey: settings.queryKey });
      },
      signup ? 'Sign-ups enabled' : 'Sign-ups disabled',
      'Could not update',
    );
  return (
    <Stack gap="sm">
      {data && (
        <Switch
          size="sm"
          label="Allow sign-ups"
          description="Anyone can create an account in your apps."
          checked={data.signup}
          disabled={!editable}
          onChange={(event) => change(event.currentTarget.checked)}
        />
      )}
      <Text size="sm">
        <PageLink to="/users" hash="new" size="sm">
          Create a user
        </PageLink>{' '}
        with a password, or let users sign in with{' '}
        <PageLink to="/sign-in" size="sm" search={{ tab: 'providers' }}>
          OAuth providers
        </PageLink>{' '}
        such as Google.
      </Text>
      {first && (
        <Text size="sm">
          Users cannot access data until a policy allows it:{' '}
          <PageLink
            to="/collections/$collection"
            params={{ collection: first.name }}
            search={{ tab: 'policies' }}
            size="sm"
          >
            manage access to {first.name}
          </PageLink>
          .
        </Text>
      )}
    </Stack>
  );
}
