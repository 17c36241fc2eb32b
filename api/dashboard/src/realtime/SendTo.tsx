import { Select, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import { parse } from '../api/json';
import { exchange, step, url } from '../api/request';
import { FormModal } from '../ui/FormModal';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { done } from '../ui/notify';
import type { Connection } from './connections';

/** Sends a broadcast to one client only. */
export function SendTo({ to, onClose }: { to: Connection; onClose: () => void }) {
  const [topic, setTopic] = useState<string | null>(null);
  const [event, setEvent] = useState('message');
  const [payload, setPayload] = useState('{"text":"hello"}');

  async function submit() {
    const path = `/admin/realtime/connections/${step(to.id)}/events/${step(event.trim())}`;
    await exchange('POST', url(path, { topic: topic ?? undefined }), parse(payload));
    done(`Sent to ${to.address}`);
  }

  return (
    <FormModal
      opened
      onClose={onClose}
      title={`Message to ${to.address}`}
      submit="Send"
      failed="Could not send"
      onSubmit={submit}
    >
      <Text size="sm" c="dimmed">
        Only this client receives the broadcast. Other channel members do not.
      </Text>
      <Select
        label="Channel"
        placeholder="all joined channels"
        data={[...new Set(to.channels.map((channel) => channel.topic))]}
        value={topic}
        onChange={setTopic}
        clearable
      />
      <TextInput
        label="Event"
        value={event}
        onChange={(change) => setEvent(change.currentTarget.value)}
        required
        data-autofocus
      />
      <JsonEditor label="Payload" value={payload} onChange={setPayload} />
    </FormModal>
  );
}
