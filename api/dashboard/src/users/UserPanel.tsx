import { Button, Drawer, Group, Loader, Stack, Table, Tabs, Text } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { write } from '../api/request';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { Access } from './Access';
import { Profile } from './Profile';
import { UserMarks } from './UserMarks';
import { nameOf, type SignInSession, sessions, type User, user, userPath } from './users';

/** One user beside the list. */
export function UserPanel(props: { id: string; editable: boolean; onClose: () => void }) {
  const { id, onClose } = props;
  const { data, error } = useQuery(user(id));
  const changesAdmins = useAccess('admins') === 'write';
  const editable = props.editable && (changesAdmins || data?.role !== 'admin');
  const readsAudit = useAccess('audit') !== 'none';
  return (
    <Drawer
      opened
      onClose={onClose}
      position="right"
      size="lg"
      title={data ? nameOf(data) : 'User'}
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      {error && <Failure error={error} />}
      {!data && !error && <Loader size="sm" />}
      {data && (
        <Stack>
          <Group justify="space-between">
            <UserMarks user={data} />
            {readsAudit && (
              <PageLink size="sm" to="/audit" search={{ target: data.id }}>
                View audit log
              </PageLink>
            )}
          </Group>
          <Tabs defaultValue="profile" keepMounted={false}>
            <Tabs.List mb="md">
              <Tabs.Tab value="profile">Profile</Tabs.Tab>
              <Tabs.Tab value="access">Access</Tabs.Tab>
              <Tabs.Tab value="sessions">Sessions and MFA</Tabs.Tab>
            </Tabs.List>
            <Tabs.Panel value="profile">
              <Profile key={data.id} user={data} editable={editable} />
            </Tabs.Panel>
            <Tabs.Panel value="access">
              <Access user={data} editable={editable} onDeleted={onClose} />
            </Tabs.Panel>
            <Tabs.Panel value="sessions">
              <Sessions user={data} editable={editable} />
              <Factors user={data} editable={editable} />
            </Tabs.Panel>
          </Tabs>
        </Stack>
      )}
    </Drawer>
  );
}

function Sessions({ user, editable }: { user: User; editable: boolean }) {
  const client = useQueryClient();
  const { data, error } = useQuery(sessions(user.id));
  const reload = () => client.invalidateQueries({ queryKey: ['users', user.id] });
  const end = (session?: SignInSession) =>
    confirm({
      title: session ? 'Revoke this session?' : `Sign ${nameOf(user)} out everywhere?`,
      text: 'This takes effect immediately on all nodes. The user can sign in again.',
      action: session ? 'Revoke' : 'Sign out',
      message: session ? 'Session revoked' : 'All sessions revoked',
      work: async () => {
        const path = `${userPath(user.id)}/sessions${session ? `/${session.id}` : ''}`;
        await write('DELETE', path);
        await reload();
      },
    });
  return (
    <Stack gap="xs" mb="lg">
      {error && <Failure error={error} />}
      {data?.length === 0 && <Text size="sm">The user has no active sessions.</Text>}
      {data && data.length > 0 && (
        <>
          <Table.ScrollContainer minWidth={420} className="card">
            <Table>
              <Table.Thead>
                <Table.Tr>
                  <Table.Th>Sign-in method</Table.Th>
                  <Table.Th>Started</Table.Th>
                  <Table.Th>Last refreshed</Table.Th>
                  <Table.Td />
                </Table.Tr>
              </Table.Thead>
              <Table.Tbody>
                {data.map((session) => (
                  <Table.Tr key={session.id}>
                    <Table.Td maw={200} className="cut" title={session.user_agent}>
                      {session.user_agent || 'unknown'}
                      {session.aal === 'aal2' && ' · 2 factors'}
                    </Table.Td>
                    <Table.Td>{time(session.started_at)}</Table.Td>
                    <Table.Td>{time(session.refreshed_at)}</Table.Td>
                    <Table.Td className="number">
                      {editable && (
                        <Button size="compact-xs" variant="default" onClick={() => end(session)}>
                          Revoke
                        </Button>
                      )}
                    </Table.Td>
                  </Table.Tr>
                ))}
              </Table.Tbody>
            </Table>
          </Table.ScrollContainer>
          {editable && (
            <div>
              <Button size="xs" variant="default" onClick={() => end()}>
                Sign out everywhere
              </Button>
            </div>
          )}
        </>
      )}
    </Stack>
  );
}

function Factors({ user, editable }: { user: User; editable: boolean }) {
  const client = useQueryClient();
  const { factors = [] } = user;
  if (factors.length === 0)
    return (
      <Text size="sm" c="dimmed">
        The user has no MFA factors.
      </Text>
    );
  return factors.map((factor) => (
    <Group key={factor.id} className="card" p="sm" justify="space-between" mb="xs">
      <Text size="sm">
        {factor.friendly_name || 'Unnamed factor'} ({factor.factor_type}, {factor.status}), added{' '}
        {time(factor.created_at)}
      </Text>
      {editable && (
        <Button
          size="compact-xs"
          variant="default"
          onClick={() =>
            confirm({
              title: 'Remove this factor?',
              text: 'The user no longer needs this factor to sign in, and can add a new one.',
              action: 'Remove',
              message: 'Factor removed',
              work: async () => {
                await write('DELETE', `${userPath(user.id)}/factors/${factor.id}`);
                await client.invalidateQueries({ queryKey: ['users'] });
              },
            })
          }
        >
          Remove
        </Button>
      )}
    </Group>
  ));
}
