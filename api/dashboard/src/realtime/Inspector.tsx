import {
  Badge,
  Button,
  Group,
  Select,
  Stack,
  Switch,
  Table,
  Text,
  TextInput,
  Title,
} from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { type FormEvent, useState, useSyncExternalStore } from 'react';
import { type JsonObject, parse, stringify } from '../api/json';
import { collections } from '../api/queries';
import { useSupabaseClientCode } from '../connections/useSupabaseClientCode';
import { collectionFields } from '../policies/fields';
import { Code } from '../ui/Code';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { failed } from '../ui/notify';
import { listener, type Message, type State } from './channel';
import { snippet } from './snippet';

const route = getRouteApi('/realtime');
const STATES: Record<State, [string, string]> = {
  closed: ['gray', 'not connected'],
  joining: ['blue', 'connecting'],
  joined: ['green', 'live'],
  failed: ['red', 'failed'],
};
/** What the list calls the events of the protocol. */
const KINDS: Record<string, string> = {
  postgres_changes: 'change',
  presence_state: 'presence',
  presence_diff: 'presence',
};
const clock = (time: number) => new Date(time).toLocaleTimeString('sv-SE');

/** Joins a channel, shows what comes, and sends. */
export function Inspector() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const known = useQuery(collections).data ?? [];
  useSyncExternalStore(listener.observe, listener.current);
  const clientCode = useSupabaseClientCode();
  const set = (name: string) => (value: string | null | undefined) =>
    navigate({ search: (before) => ({ ...before, [name]: value || undefined }), replace: true });
  const { state, messages, reason } = listener;
  const live = state === 'joined' || state === 'joining';
  const asked = {
    topic: search.topic ?? 'room',
    private: search.private === 'true',
    collection: search.collection ?? '',
    event: search.event ?? '*',
    filter: search.filter ?? '',
  };
  const join = (live && listener.joined) || asked;
  const [column, value] = exampleOf(useQuery(collectionFields(join.collection)).data?.example);
  const [color, text] = STATES[state];

  return (
    <Stack>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          if (live) listener.leave();
          else void listener.join(join);
        }}
      >
        <Group align="flex-end" gap="sm">
          <TextInput
            size="xs"
            label="Channel"
            value={join.topic}
            onChange={(event) => set('topic')(event.currentTarget.value)}
            disabled={live}
            required
          />
          <Select
            size="xs"
            label="Collection"
            placeholder="none"
            data={known.map(({ name }) => name)}
            value={join.collection || null}
            onChange={set('collection')}
            disabled={live}
            clearable
            searchable
          />
          {join.collection && (
            <>
              <Select
                size="xs"
                w={100}
                label="Event"
                data={[
                  { value: '*', label: 'all' },
                  { value: 'INSERT', label: 'insert' },
                  { value: 'UPDATE', label: 'update' },
                  { value: 'DELETE', label: 'delete' },
                ]}
                value={join.event}
                onChange={set('event')}
                disabled={live}
                allowDeselect={false}
              />
              <TextInput
                size="xs"
                label="Filter"
                placeholder={`${column}=eq.${value}`}
                value={join.filter}
                onChange={(event) => set('filter')(event.currentTarget.value)}
                disabled={live}
              />
            </>
          )}
          <Switch
            size="xs"
            mb={6}
            label="private"
            checked={join.private}
            onChange={(event) => set('private')(event.currentTarget.checked ? 'true' : '')}
            disabled={live}
          />
          <Button size="xs" type="submit" variant={live ? 'default' : 'filled'}>
            {live ? 'Leave' : 'Join'}
          </Button>
          <Badge variant="dot" color={color} tt="none" mb={4} role="status">
            {text}
          </Badge>
        </Group>
      </form>
      {state === 'failed' && (
        <Failure error={new Error(reason)} title="Could not join the channel" />
      )}
      {state === 'joined' && <Send />}
      {messages.length > 0 ? (
        <Messages messages={messages} onClear={() => listener.clear()} />
      ) : (
        <Empty title={live ? 'No messages yet' : 'No channel joined'}>
          {live
            ? 'Send a message or change a document to see it here.'
            : 'Enter a channel name and select “Join” to see its changes, broadcasts and presence events.'}
        </Empty>
      )}
      <Stack gap="xs" component="section">
        <Title order={2}>Equivalent supabase-js code</Title>
        <Code text={snippet(join, clientCode)} label="JavaScript" />
      </Stack>
    </Stack>
  );
}

/** A field and its value, for an example of a filter. */
const exampleOf = (example: JsonObject = {}): [string, string] => {
  const [[name, value] = ['id', 'a1']] = Object.entries(example);
  return [name, String(value)];
};

function Send() {
  const [event, setEvent] = useState('hello');
  const [payload, setPayload] = useState('{"text":"hello"}');

  async function submit(form: FormEvent) {
    form.preventDefault();
    try {
      await listener.send(event, parse(payload));
    } catch (error) {
      failed(error, 'Could not send');
    }
  }

  return (
    <form onSubmit={submit}>
      <Group align="flex-end" gap="sm">
        <TextInput
          size="xs"
          w={140}
          label="Send a message"
          value={event}
          onChange={(change) => setEvent(change.currentTarget.value)}
          required
        />
        <TextInput
          size="xs"
          w={320}
          aria-label="JSON payload"
          value={payload}
          onChange={(change) => setPayload(change.currentTarget.value)}
          required
        />
        <Button size="xs" type="submit" variant="default">
          Send
        </Button>
      </Group>
    </form>
  );
}

function Messages({ messages, onClear }: { messages: Message[]; onClear: () => void }) {
  return (
    <Stack gap="xs">
      <Group justify="space-between">
        <Text size="sm" c="dimmed">
          Newest first
        </Text>
        <Button size="compact-xs" variant="default" onClick={onClear}>
          Clear
        </Button>
      </Group>
      <Table.ScrollContainer minWidth={620} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Time</Table.Th>
              <Table.Th>Type</Table.Th>
              <Table.Th>Name</Table.Th>
              <Table.Th>Payload</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {messages.map((message) => (
              <Table.Tr key={message.id}>
                <Table.Td>{clock(message.time)}</Table.Td>
                <Table.Td>{KINDS[message.kind] ?? message.kind}</Table.Td>
                <Table.Td>{message.name}</Table.Td>
                <Table.Td>
                  <details>
                    <summary className="cut" style={{ maxWidth: 560 }}>
                      <code>{stringify(message.payload).slice(0, 200)}</code>
                    </summary>
                    <pre style={{ margin: 0, whiteSpace: 'pre-wrap' }}>
                      {stringify(message.payload, 2)}
                    </pre>
                  </details>
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
    </Stack>
  );
}
