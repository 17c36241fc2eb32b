import { Button, Group, Stack, Table, Text } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { useAccess } from '../api/account';
import { send, step } from '../api/request';
import { ButtonLink } from '../ui/ButtonLink';
import { confirm } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { count, time } from '../ui/format';
import { users } from '../users/users';
import {
  bindingText,
  CONNECTIONS,
  type Connection,
  callerOf,
  connections,
  unanswered,
} from './connections';
import { SendTo } from './SendTo';
import { UserName } from './UserName';

const route = getRouteApi('/realtime');

/** The ids of the users whom a text names: by the address, or by the id itself. */
function useNamed(text: string): string[] | undefined {
  const readable = useAccess('users') !== 'none';
  const { data } = useQuery({ ...users(text, 1), enabled: readable && text !== '' });
  if (text === '') return undefined;
  return [...new Set([text, ...(data?.users ?? []).map(({ id }) => id)])];
}

/** The open connections of the cluster, and what they follow. */
export function Connections({ editable }: { editable: boolean }) {
  const { user: text = '', channel: topic } = route.useSearch();
  const navigate = route.useNavigate();
  const set = (name: 'user' | 'channel') => (to: string) =>
    navigate({ search: (before) => ({ ...before, [name]: to || undefined }), replace: true });
  const named = useNamed(text);
  const { data, error } = useQuery(connections(named, topic));
  const shown = data?.items;
  if (error) return <Failure error={error} />;
  return (
    <Stack>
      <Group align="flex-end" gap="sm">
        <FilterInput
          label="User"
          placeholder="all, or an email or ID"
          width={240}
          value={text}
          onChange={set('user')}
        />
        <FilterInput label="Channel" value={topic} onChange={set('channel')} />
        <Text size="sm">{unanswered(data)}</Text>
      </Group>
      {shown?.length === 0 && (
        <Empty
          title={named || topic ? 'No matching connections' : 'No connections'}
          action={
            named || topic ? (
              <ButtonLink to="/realtime" search={{ tab: 'connections' }}>
                Show all connections
              </ButtonLink>
            ) : (
              <ButtonLink to="/realtime">Join a channel</ButtonLink>
            )
          }
        >
          Clients connected to any node appear here.
        </Empty>
      )}
      {shown && shown.length > 0 && <List connections={shown} editable={editable} />}
      {data?.count && data.count > data.items.length ? (
        <Text size="sm" c="dimmed">
          Showing the first {count(data.items.length)} of {count(data.count)}. Filter by user or
          channel to find others.
        </Text>
      ) : null}
    </Stack>
  );
}

function List(props: { connections: Connection[]; editable: boolean }) {
  const client = useQueryClient();
  const [receiver, setReceiver] = useState<Connection | null>(null);
  const disconnect = (one: Connection) =>
    confirm({
      title: `Disconnect ${one.address}?`,
      text: 'Most clients reconnect automatically.',
      action: 'Disconnect',
      message: `Disconnected ${one.address}`,
      work: async () => {
        await send(`${CONNECTIONS}/${step(one.id)}`, { method: 'DELETE' });
        await client.invalidateQueries({ queryKey: ['realtime', 'connections'] });
      },
    });
  return (
    <>
      <Table.ScrollContainer minWidth={820} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>User</Table.Th>
              <Table.Th>IP address</Table.Th>
              <Table.Th>Channels and subscriptions</Table.Th>
              <Table.Th>Connected</Table.Th>
              <Table.Th className="number">Messages</Table.Th>
              <Table.Td />
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {props.connections.map((one) => (
              <Table.Tr key={one.id} style={{ verticalAlign: 'top' }}>
                <Table.Td>
                  <UserName {...callerOf(one)} />
                </Table.Td>
                <Table.Td title={one.user_agent ?? ''}>{one.address}</Table.Td>
                <Table.Td>
                  {one.channels.map((channel) => (
                    <div key={`${channel.topic} ${channel.private}`}>
                      <Text size="sm">
                        {channel.topic}
                        {channel.private && ' (private)'}
                      </Text>
                      {channel.changes.map((binding) => (
                        <Text size="xs" c="dimmed" key={JSON.stringify(binding)}>
                          {bindingText(binding)}
                        </Text>
                      ))}
                    </div>
                  ))}
                </Table.Td>
                <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(one.since)}</Table.Td>
                <Table.Td className="number">{count(one.messages_sent)}</Table.Td>
                <Table.Td className="number">
                  {props.editable && (
                    <>
                      <Button
                        size="compact-xs"
                        variant="default"
                        mr={4}
                        disabled={one.channels.length === 0}
                        onClick={() => setReceiver(one)}
                      >
                        Send …
                      </Button>
                      <Button size="compact-xs" variant="default" onClick={() => disconnect(one)}>
                        Disconnect
                      </Button>
                    </>
                  )}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {receiver && <SendTo to={receiver} onClose={() => setReceiver(null)} />}
    </>
  );
}
