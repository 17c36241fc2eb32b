import { Button, Group, NumberInput, Stack, Table, Text, TextInput, Title } from '@mantine/core';
import { useInfiniteQuery, useQuery, useQueryClient } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { stringify } from '../api/json';
import { exchange, send, step } from '../api/request';
import { attempt, confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { duration, time } from '../ui/format';
import { events, type MessageSearch, topics } from './connections';

const HOUR = 3_600;

/** Topics whose messages are kept, in one order on all nodes, and what they hold. */
export function Topics({ editable }: { editable: boolean }) {
  const client = useQueryClient();
  const { data, error } = useQuery(topics);
  const [name, setName] = useState('');
  const [hours, setHours] = useState<number | string>(24);
  const reload = () => client.invalidateQueries({ queryKey: topics.queryKey });

  async function submit(event: FormEvent) {
    event.preventDefault();
    const body = { keep_seconds: Math.round(Number(hours) * HOUR) };
    const path = `/admin/realtime/topics/${step(name.trim())}`;
    const work = async () => {
      await exchange('PUT', path, body);
      await reload();
    };
    if (await attempt(work, `Messages to ${name.trim()} are now stored`, 'Could not save'))
      setName('');
  }

  if (error) return <Failure error={error} />;
  return (
    <Stack>
      <Text size="sm" maw={760}>
        Messages to these topics are stored. All members receive them in the same order, and clients
        catch up on missed messages when they reconnect.
      </Text>
      {editable && (
        <form onSubmit={submit}>
          <Group align="flex-end" gap="sm">
            <TextInput
              size="xs"
              label="Topic"
              placeholder="orders, or room:*"
              value={name}
              onChange={(event) => setName(event.currentTarget.value)}
              required
            />
            <NumberInput
              size="xs"
              w={120}
              label="Retention"
              suffix=" h"
              min={0}
              value={hours}
              onChange={setHours}
            />
            <Button size="xs" type="submit">
              Add topic
            </Button>
          </Group>
        </form>
      )}
      {data && data.items.length > 0 && (
        <Table className="card" maw={560}>
          <Table.Tbody>
            {data.items.map((topic) => (
              <Table.Tr key={topic.id}>
                <Table.Td>{topic.id}</Table.Td>
                <Table.Td>retained for {duration(topic.keep_seconds * 1000)}</Table.Td>
                <Table.Td className="number">
                  {editable && (
                    <Button
                      size="compact-xs"
                      variant="default"
                      onClick={() =>
                        confirm({
                          title: `Stop storing messages to ${topic.id}?`,
                          text: 'Existing messages are retained until they expire.',
                          action: 'Stop storing',
                          message: `Messages to ${topic.id} are no longer stored`,
                          work: async () => {
                            await send(`/admin/realtime/topics/${step(topic.id)}`, {
                              method: 'DELETE',
                            });
                            await reload();
                          },
                        })
                      }
                    >
                      Remove
                    </Button>
                  )}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      )}
      <Events />
    </Stack>
  );
}

/** Stored messages, found by channel, event and content. */
function Events() {
  const [search, setSearch] = useState<MessageSearch>({ topic: '', event: '', filter: '' });
  const { data, error, fetchNextPage, hasNextPage, isFetching, refetch } = useInfiniteQuery(
    events(search),
  );
  const items = data?.pages.flatMap((page) => page.items) ?? [];
  const isSearched = Object.values(search).some(Boolean);
  if (items.length === 0 && !isSearched && !error) return null;
  const field = (name: keyof MessageSearch, label: string, placeholder = 'all', width = 180) => (
    <FilterInput
      label={label}
      value={search[name]}
      onChange={(to) => setSearch((before) => ({ ...before, [name]: to }))}
      placeholder={placeholder}
      width={width}
    />
  );
  return (
    <Stack gap="xs" component="section">
      <Title order={2}>Stored messages</Title>
      <Group align="flex-end" gap="sm">
        {field('topic', 'Channel')}
        {field('event', 'Event')}
        {field('filter', 'Filter', '{"payload.text":"hello"}', 280)}
        <Button size="xs" variant="default" onClick={() => refetch()} loading={isFetching}>
          Refresh
        </Button>
      </Group>
      {error && <Failure error={error} title="Query failed" />}
      {items.length === 0 && !error && <Text size="sm">No matching messages.</Text>}
      {items.length > 0 && (
        <Table.ScrollContainer minWidth={560} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Time</Table.Th>
                <Table.Th>Channel</Table.Th>
                <Table.Th>Event</Table.Th>
                <Table.Th>Payload</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {items.map((one) => (
                <Table.Tr key={one.id}>
                  <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(one._created_at)}</Table.Td>
                  <Table.Td>{one.topic}</Table.Td>
                  <Table.Td>{one.event}</Table.Td>
                  <Table.Td style={{ overflowWrap: 'anywhere' }}>
                    <code>{stringify(one.payload).slice(0, 300)}</code>
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {hasNextPage && (
        <Button
          size="xs"
          variant="default"
          onClick={() => fetchNextPage()}
          loading={isFetching}
          style={{ alignSelf: 'flex-start' }}
        >
          Older messages
        </Button>
      )}
    </Stack>
  );
}
