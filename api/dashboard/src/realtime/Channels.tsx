import { Badge, Group, Stack, Table, Text, Title, UnstyledButton } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { stringify } from '../api/json';
import { ButtonLink } from '../ui/ButtonLink';
import { Code } from '../ui/Code';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { count } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { type Channel, channels, presence, unanswered } from './connections';

/** Channels with members, and who is present in them. */
export function Channels() {
  const { data, error } = useQuery(channels);
  const [open, setOpen] = useState<Channel | null>(null);
  if (error) return <Failure error={error} />;
  if (data?.items.length === 0)
    return (
      <Empty title="No channels" action={<ButtonLink to="/realtime">Join a channel</ButtonLink>}>
        Channels that clients have joined appear here.
      </Empty>
    );
  return (
    <Stack>
      <Text size="sm">{unanswered(data)}</Text>
      <Table.ScrollContainer minWidth={420} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Channel</Table.Th>
              <Table.Th className="number">Members</Table.Th>
              <Table.Th className="number">Presence</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {data?.items.map((channel) => (
              <Table.Tr key={`${channel.topic} ${channel.private}`}>
                <Table.Td>
                  <UnstyledButton fz="sm" td="underline" onClick={() => setOpen(channel)}>
                    {channel.topic}
                  </UnstyledButton>{' '}
                  {channel.private && (
                    <Badge size="sm" variant="default" tt="none">
                      private
                    </Badge>
                  )}
                </Table.Td>
                <Table.Td className="number">{count(channel.members)}</Table.Td>
                <Table.Td className="number">{count(channel.present)}</Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {open && <Present channel={open} />}
    </Stack>
  );
}

function Present({ channel }: { channel: Channel }) {
  const { data, error } = useQuery(presence(channel.topic, channel.private));
  const members = Object.keys(data?.presence ?? {}).length;
  return (
    <Stack gap="xs" component="section" aria-label={`Channel ${channel.topic}`}>
      <Group justify="space-between">
        <Title order={2}>{channel.topic}</Title>
        <PageLink size="sm" to="/realtime" search={{ tab: 'connections', channel: channel.topic }}>
          View connections
        </PageLink>
      </Group>
      {error && <Failure error={error} />}
      {data && members === 0 && <Text size="sm">No members are tracking presence.</Text>}
      {data && members > 0 && (
        <Code text={stringify(data.presence, 2)} label={`Presence in ${channel.topic}`} />
      )}
    </Stack>
  );
}
