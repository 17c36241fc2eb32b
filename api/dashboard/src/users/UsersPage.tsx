import { Group, Pagination, SegmentedControl, Stack, Table, TextInput } from '@mantine/core';
import { IconSearch } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useEditable } from '../frame/settings';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { plural, time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { useTypedFilter } from '../ui/useTypedFilter';
import { NewUser } from './NewUser';
import { UserMarks } from './UserMarks';
import { UserPanel } from './UserPanel';
import { nameOf, PAGE, roleOf, type User, users } from './users';

const route = getRouteApi('/users');

/** The users of the app: found, created, changed, banned. */
export function UsersPage() {
  const { search = '', role = '', page: text = '1', user } = route.useSearch();
  const page = Math.max(1, Number(text) || 1);
  const navigate = route.useNavigate();
  const editable = useEditable('users');
  const { data, error } = useQuery(users(search, page, role));
  const pages = Math.ceil((data?.total ?? 0) / PAGE);
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Users"
        description="The accounts of your app, and the admins of this cluster."
        meta={data && `${plural(data.total, 'user')}${search || role ? ' found' : ''}`}
      >
        {editable && <NewUser />}
      </PageHeader>
      <Group gap="sm">
        <Search
          value={search}
          onChange={(to) =>
            navigate({
              search: { search: to || undefined, role: role || undefined },
              replace: true,
            })
          }
        />
        <SegmentedControl
          size="xs"
          aria-label="User filter"
          value={role}
          onChange={(to) =>
            navigate({ search: { search: search || undefined, role: to || undefined } })
          }
          data={[
            { value: '', label: 'All' },
            { value: 'admin', label: 'Admins' },
          ]}
        />
      </Group>
      {error && <Failure error={error} />}
      {data?.total === 0 && (
        <Empty
          title={search || role ? 'No users found' : 'No users yet'}
          action={
            search || role ? (
              <ButtonLink to="/users">Show all users</ButtonLink>
            ) : (
              editable && (
                <ButtonLink to="/users" hash="new">
                  Create a user
                </ButtonLink>
              )
            )
          }
        >
          {search || role
            ? 'Search by part of an email address or by a full user ID.'
            : 'Users sign up through your app with a Supabase client library. You can also create them here.'}
        </Empty>
      )}
      {data && data.users.length > 0 && <List users={data.users} />}
      {pages > 1 && (
        <Pagination
          size="sm"
          total={pages}
          value={page}
          onChange={(to) =>
            navigate({ search: (before) => ({ ...before, page: String(to), user: undefined }) })
          }
          getControlProps={(control) => ({ 'aria-label': `${control} page` })}
        />
      )}
      {user && (
        <UserPanel
          id={user}
          editable={editable}
          onClose={() => navigate({ search: (before) => ({ ...before, user: undefined }) })}
        />
      )}
    </Stack>
  );
}

function Search({ value, onChange }: { value: string; onChange: (to: string) => void }) {
  const [text, type] = useTypedFilter(value, onChange);
  return (
    <TextInput
      aria-label="Search users"
      placeholder="Email address or ID"
      leftSection={<IconSearch size={16} />}
      value={text}
      onChange={(event) => type(event.currentTarget.value)}
      w={420}
      maw="100%"
    />
  );
}

function List({ users }: { users: User[] }) {
  return (
    <Table.ScrollContainer minWidth={760} className="card">
      <Table highlightOnHover style={{ whiteSpace: 'nowrap' }}>
        <Table.Thead>
          <Table.Tr>
            <Table.Th>Email</Table.Th>
            <Table.Th>ID</Table.Th>
            <Table.Th>Role</Table.Th>
            <Table.Th>Providers</Table.Th>
            <Table.Th>Last sign-in</Table.Th>
            <Table.Th>Created</Table.Th>
            <Table.Td />
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {users.map((user) => (
            <Table.Tr key={user.id}>
              <Table.Td className="cut" maw={{ base: 200, sm: 360 }} title={nameOf(user)}>
                <PageLink size="sm" to="/users" search={(before) => ({ ...before, user: user.id })}>
                  {nameOf(user)}
                </PageLink>
              </Table.Td>
              <Table.Td>
                <code style={{ userSelect: 'all' }}>{user.id}</code>
              </Table.Td>
              <Table.Td>{roleOf(user)}</Table.Td>
              <Table.Td>
                {[...new Set(user.identities.map(({ provider }) => provider))].join(', ') || '–'}
              </Table.Td>
              <Table.Td>{time(user.last_sign_in_at)}</Table.Td>
              <Table.Td>{time(user.created_at)}</Table.Td>
              <Table.Td>
                <UserMarks user={user} />
              </Table.Td>
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}
