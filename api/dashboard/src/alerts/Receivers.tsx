import { Button, Checkbox, Group, Stack, Table, Text, TextInput, Title } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { Code } from '../ui/Code';
import { attempt, confirm } from '../ui/confirm';
import { FormModal } from '../ui/FormModal';
import { time } from '../ui/format';
import {
  type AlertOverview,
  alerts,
  deleteReceiver,
  isWebhook,
  putReceiver,
  tryReceiver,
} from './alerts';

/** Why a receiver has undelivered notifications, and what happens next. */
function DeliveryFailure({ receiver }: { receiver: AlertOverview['receivers'][number] }) {
  if (!receiver.failure) return null;
  const { error, undelivered, retry_at } = receiver.failure;
  return (
    <Text size="xs">
      <span className="failure">{undelivered} undelivered:</span> {error}.{' '}
      {retry_at ? `Next attempt: ${time(retry_at)}.` : 'Send a test to retry.'}
    </Text>
  );
}

/** The email and webhook receivers of notifications. */
export function Receivers(props: { items: AlertOverview['receivers']; editable: boolean }) {
  const { items, editable } = props;
  const client = useQueryClient();
  const [opened, setOpened] = useState(false);
  const [name, setName] = useState('');
  const [address, setAddress] = useState('');
  const [isSlack, setIsSlack] = useState(false);
  const [secret, setSecret] = useState('');
  const reload = () => client.invalidateQueries({ queryKey: alerts.queryKey });
  return (
    <Stack component="section" gap="sm" aria-label="Receivers">
      <Group justify="space-between">
        <Title order={2}>Receivers</Title>
        {editable && (
          <Button size="xs" variant="default" onClick={() => setOpened(true)}>
            Add a receiver
          </Button>
        )}
      </Group>
      {items.length === 0 && (
        <Text size="sm">No receivers are configured. Add an email address or a webhook.</Text>
      )}
      {items.length > 0 && (
        <Table.ScrollContainer minWidth={480} className="card">
          <Table>
            <Table.Tbody>
              {items.map((receiver) => (
                <Table.Tr key={receiver.name}>
                  <Table.Td>{receiver.name}</Table.Td>
                  <Table.Td>
                    {receiver.email ?? receiver.url}
                    <DeliveryFailure receiver={receiver} />
                  </Table.Td>
                  <Table.Td className="number">
                    {editable && (
                      <Group gap="xs" justify="flex-end">
                        <Button
                          size="compact-xs"
                          variant="default"
                          onClick={() =>
                            attempt(
                              () => tryReceiver(receiver.name),
                              'Test notification delivered',
                              'Failed to send the test notification',
                            )
                          }
                        >
                          Send a test
                        </Button>
                        <Button
                          size="compact-xs"
                          variant="default"
                          onClick={() =>
                            confirm({
                              title: `Delete the receiver ${receiver.name}?`,
                              text: 'It will no longer receive notifications.',
                              action: 'Delete',
                              message: `Deleted ${receiver.name}`,
                              work: async () => {
                                await deleteReceiver(receiver.name);
                                await reload();
                              },
                            })
                          }
                        >
                          Delete
                        </Button>
                      </Group>
                    )}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {secret && (
        <>
          <Text size="sm">
            Use this secret to verify webhook signatures (Standard Webhooks). Copy it now, because
            it is shown only once.
          </Text>
          <Code text={secret} label="Webhook signing secret" />
        </>
      )}
      <FormModal
        opened={opened}
        onClose={() => setOpened(false)}
        title="New receiver"
        submit="Add"
        failed="Failed to add the receiver"
        onSubmit={async () => {
          setSecret((await putReceiver(name.trim(), address.trim(), isSlack)) ?? '');
          setName('');
          setAddress('');
          setIsSlack(false);
          await reload();
        }}
      >
        <TextInput
          label="Name"
          description="Letters, digits, _, - and ."
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
          required
          data-autofocus
        />
        <TextInput
          label="Email address or webhook URL"
          placeholder="ops@example.com"
          autoComplete="off"
          value={address}
          onChange={(event) => setAddress(event.currentTarget.value)}
          required
        />
        {isWebhook(address.trim()) && (
          <Checkbox
            label="Slack format"
            description="For Slack and compatible chat services"
            checked={isSlack}
            onChange={(event) => setIsSlack(event.currentTarget.checked)}
          />
        )}
      </FormModal>
    </Stack>
  );
}
