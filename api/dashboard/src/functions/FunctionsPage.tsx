import { Button, FileInput, Select, Stack, Table, Text, TextInput } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconPlus } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { useState } from 'react';
import { useAccess } from '../api/account';
import { useOpening } from '../frame/opening';
import { useEditable } from '../frame/settings';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { count, duration, time } from '../ui/format';
import { done } from '../ui/notify';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { deploy, functions, triggerText } from './functions';
import { TEMPLATES } from './templates';
import { Webhooks } from './Webhooks';

export function FunctionsPage() {
  const { data, error } = useQuery(functions);
  const editable = useEditable('functions');
  const access = useAccess('functions');
  return (
    <Stack maw={1200}>
      <PageHeader title="Functions" description="Server-side code that runs on every node.">
        {editable && <NewFunction />}
      </PageHeader>
      {error && <Failure error={error} />}
      {data?.length === 0 && (
        <Empty
          title="No functions yet"
          action={
            editable && (
              <ButtonLink to="/functions" hash="new">
                Start from a template
              </ButtonLink>
            )
          }
        >
          Functions run your code on any node in response to HTTP requests, document changes or a
          schedule.
        </Empty>
      )}
      {data && data.length > 0 && (
        <Table.ScrollContainer minWidth={820} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Invoked by</Table.Th>
                <Table.Th className="number">Version</Table.Th>
                <Table.Th className="number">Invocations</Table.Th>
                <Table.Th className="number">Errors</Table.Th>
                <Table.Th className="number">Duration</Table.Th>
                <Table.Th>Deployed</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.map(({ stats, ...fn }) => (
                <Table.Tr key={fn.name}>
                  <Table.Td>
                    <PageLink size="sm" to="/functions/$name" params={{ name: fn.name }}>
                      {fn.name}
                    </PageLink>
                  </Table.Td>
                  <Table.Td>
                    {[`HTTP (${fn.access})`, ...fn.triggers.map(triggerText)].join('; ')}
                  </Table.Td>
                  <Table.Td className="number">{fn.version}</Table.Td>
                  <Table.Td className="number">{count(stats?.calls ?? 0)}</Table.Td>
                  <Table.Td className="number">{count(stats?.errors ?? 0)}</Table.Td>
                  <Table.Td className="number">
                    {stats && stats.calls > 0 ? duration(stats.duration_ms / stats.calls) : '–'}
                  </Table.Td>
                  <Table.Td>{time(fn.updated_at)}</Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {access === 'write' && <Webhooks editable={editable} />}
    </Stack>
  );
}

function NewFunction() {
  const client = useQueryClient();
  const navigate = useNavigate();
  const [opened, modal] = useDisclosure();
  useOpening('new', modal.open);
  const [name, setName] = useState('');
  const [template, setTemplate] = useState('hello');
  const [file, setFile] = useState<File | null>(null);

  async function submit() {
    const source = TEMPLATES.find((one) => one.name === template)?.source ?? '';
    await deploy(name.trim(), file ?? source);
    setFile(null);
    done(`Deployed ${name.trim()}`);
    await client.invalidateQueries({ queryKey: ['functions'] });
    await navigate({ to: '/functions/$name', params: { name: name.trim() } });
  }

  return (
    <>
      <Button size="xs" leftSection={<IconPlus size={14} />} onClick={modal.open}>
        New function
      </Button>
      <FormModal
        opened={opened}
        onClose={modal.close}
        title="New function"
        submit="Create"
        failed="Could not create"
        onSubmit={submit}
        choices={{ Template: choice(template, setTemplate) }}
      >
        <TextInput
          label="Name"
          description="The function is served at /functions/v1/NAME"
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
          required
          data-autofocus
        />
        <Select
          disabled={file !== null}
          label="Template"
          data={TEMPLATES.map((one) => ({ value: one.name, label: one.title }))}
          value={template}
          onChange={(to) => setTemplate(to ?? 'hello')}
          allowDeselect={false}
        />
        <FileInput
          label="Or upload a file"
          description="JavaScript that calls Deno.serve, or a WebAssembly component"
          accept=".js,.wasm"
          value={file}
          onChange={setFile}
          clearable
        />
        <Text size="sm" c="dimmed">
          The first JavaScript function can take up to a minute to deploy, because each node
          compiles the engine once.
        </Text>
      </FormModal>
    </>
  );
}
