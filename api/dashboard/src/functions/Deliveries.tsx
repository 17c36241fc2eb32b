import { Alert, Badge, Button, Group, Stack, Table, Text, Title } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { Code } from '../ui/Code';
import { attempt } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { duration, time } from '../ui/format';
import { FailedCalls } from './FailedCalls';
import {
  deliveries,
  ownerOf,
  sendWaiting,
  tryWebhook,
  type Webhook,
  type WebhookTrial,
} from './functions';

/** What came of a webhook's deliveries: with a trial, and what waits or failed to send again. */
export function Deliveries({ webhook, editable }: { webhook: Webhook; editable: boolean }) {
  const { name, triggers } = webhook;
  const client = useQueryClient();
  const { data, error } = useQuery(deliveries(name));
  const waits = triggers.some((trigger) => trigger.error || trigger.waiting_since);
  const sendAgain = () =>
    attempt(
      async () => {
        await sendWaiting(name);
        await client.invalidateQueries({ queryKey: ['webhooks'] });
      },
      'Retrying pending deliveries',
      'Could not send',
    );
  return (
    <Stack gap="sm" component="section" aria-label={`Deliveries for ${name}`}>
      <Group justify="space-between">
        <Title order={2}>Deliveries for {name}</Title>
        {editable && waits && (
          <Button size="xs" variant="default" onClick={sendAgain}>
            Retry pending deliveries
          </Button>
        )}
      </Group>
      {editable && <Trial name={name} />}
      <FailedCalls title="Failed deliveries" name={ownerOf(name)} editable={editable} />
      {error && <Failure error={error} />}
      {data?.length === 0 && (
        <Text size="sm">No recent deliveries. Deliveries appear here with their responses.</Text>
      )}
      {data && data.length > 0 && (
        <Table.ScrollContainer minWidth={620} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Time</Table.Th>
                <Table.Th>Event</Table.Th>
                <Table.Th>Response</Table.Th>
                <Table.Th className="number">Duration</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.toReversed().map((one) => (
                <Table.Tr key={`${one.time} ${one.request_id}`}>
                  <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(one.time)}</Table.Td>
                  <Table.Td>
                    {one.cause} {one.request_id}
                  </Table.Td>
                  <Table.Td style={{ overflowWrap: 'anywhere' }}>
                    <Text size="sm" {...(one.error ? { className: 'failure' } : {})}>
                      {one.error ?? one.status}
                    </Text>
                  </Table.Td>
                  <Table.Td className="number">{duration(one.duration_ms)}</Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
    </Stack>
  );
}

function Trial({ name }: { name: string }) {
  const [trial, setTrial] = useState<WebhookTrial | null>(null);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>(null);

  async function run() {
    setBusy(true);
    setError(null);
    try {
      setTrial(await tryWebhook(name));
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <Stack gap="xs">
      <Group gap="sm">
        <Button size="xs" variant="default" onClick={run} loading={busy}>
          Send a test event
        </Button>
        <Text size="sm" c="dimmed">
          The event has the type aerodb.trial and does not represent a real change.
        </Text>
      </Group>
      {error !== null && <Failure error={error} title="Could not send" />}
      {trial && (
        <Stack gap="xs" role="status">
          <Group gap="xs">
            <Badge color={trial.delivered ? 'green.8' : 'red.8'}>
              {trial.status ?? 'no response'}
            </Badge>
            <Text size="sm">
              {trial.delivered ? 'Delivered' : 'Failed'} in {duration(trial.duration_ms)}
            </Text>
          </Group>
          {trial.error && (
            <Alert color="red" title="Delivery error">
              <Text size="sm" style={{ overflowWrap: 'anywhere' }}>
                {trial.error}
              </Text>
            </Alert>
          )}
          {trial.delivered && trial.answer && <Code text={trial.answer} label="Response" />}
        </Stack>
      )}
    </Stack>
  );
}
