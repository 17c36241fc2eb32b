import { Button, Stack, Table, Text, TextInput, Title } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { done } from '../ui/notify';
import { Deliveries } from './Deliveries';
import {
  deleteWebhook,
  putWebhook,
  type Trigger,
  triggerProblems,
  triggerText,
  webhooks,
} from './functions';
import { NewTrigger } from './NewTrigger';

/** Addresses of others that are called for changes of documents, or by schedule. */
export function Webhooks({ editable }: { editable: boolean }) {
  const client = useQueryClient();
  const { data = [], error } = useQuery(webhooks);
  const [name, setName] = useState('');
  const [url, setUrl] = useState('');
  const [secret, setSecret] = useState('');
  const [open, setOpen] = useState('');
  const opened = data.find((webhook) => webhook.name === open);
  const reload = () => client.invalidateQueries({ queryKey: webhooks.queryKey });

  async function add(trigger: Trigger) {
    const made = await putWebhook(name.trim(), url.trim(), trigger);
    done(`Created ${name.trim()}`);
    setSecret(made.secret ?? '');
    setOpen(name.trim());
    setName('');
    setUrl('');
    await reload();
  }

  return (
    <Stack component="section" gap="sm">
      <Title order={2}>Webhooks</Title>
      <Text size="sm">
        A webhook sends a signed HTTP request to a URL when documents change or on a schedule.
      </Text>
      {error && <Failure error={error} />}
      {data.length > 0 && (
        <Table.ScrollContainer minWidth={620} className="card">
          <Table>
            <Table.Tbody>
              {data.map((webhook) => (
                <Table.Tr key={webhook.name}>
                  <Table.Td>{webhook.name}</Table.Td>
                  <Table.Td>{webhook.url}</Table.Td>
                  <Table.Td>
                    {webhook.triggers.map(triggerText).join('; ')}
                    {webhook.triggers.flatMap(triggerProblems).map((text) => (
                      <Text size="sm" key={text}>
                        {text}
                      </Text>
                    ))}
                  </Table.Td>
                  <Table.Td className="number">
                    <Button
                      size="compact-xs"
                      variant="default"
                      mr={4}
                      aria-expanded={open === webhook.name}
                      aria-label={`Deliveries for ${webhook.name}`}
                      onClick={() => setOpen(open === webhook.name ? '' : webhook.name)}
                    >
                      Deliveries
                    </Button>
                    {editable && (
                      <Button
                        size="compact-xs"
                        variant="default"
                        onClick={() =>
                          confirm({
                            title: `Delete the webhook ${webhook.name}?`,
                            text: 'Events will no longer be sent to its URL.',
                            action: 'Delete',
                            message: `Deleted ${webhook.name}`,
                            work: async () => {
                              await deleteWebhook(webhook.name);
                              await reload();
                            },
                          })
                        }
                      >
                        Delete
                      </Button>
                    )}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {opened && <Deliveries key={opened.name} webhook={opened} editable={editable} />}
      {secret && (
        <>
          <Text size="sm">
            Use this secret to verify signatures (Standard Webhooks). Copy it now. It will not be
            shown again.
          </Text>
          <Code text={secret} label="Signing secret" />
        </>
      )}
      {editable && (
        <NewTrigger title="New webhook" onAdd={add}>
          <TextInput
            label="Name"
            value={name}
            onChange={(event) => setName(event.currentTarget.value)}
            required
            data-autofocus
          />
          <TextInput
            label="URL"
            type="url"
            placeholder="https://…"
            value={url}
            onChange={(event) => setUrl(event.currentTarget.value)}
            required
          />
        </NewTrigger>
      )}
    </Stack>
  );
}
