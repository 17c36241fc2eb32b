import { Stack, Table, Textarea, TextInput } from '@mantine/core';
import { queryOptions, useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { exchange, patiently, read, type Schemas } from '../api/request';
import { useEditable } from '../frame/settings';
import { AddButton } from '../ui/AddButton';
import { confirm } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FormModal } from '../ui/FormModal';
import { time } from '../ui/format';
import { ListTable, RowActions } from '../ui/ListTable';
import { PageHeader } from '../ui/PageHeader';

const PATH = '/admin/secrets';

const secrets = queryOptions({
  queryKey: ['secrets'],
  queryFn: async ({ signal }) => (await read<Schemas['SecretList']>(PATH, signal)).items,
});

/** The environment variables that all functions share. */
export function SecretsPage() {
  const client = useQueryClient();
  const { data, error } = useQuery(secrets);
  // Secrets also affect the functions of owners, so only owners change them.
  const editable = useEditable('settings');
  /** The name of the secret in the form, which is empty for a new one. */
  const [edited, setEdited] = useState<string>();

  async function change(name: string, value: string | null) {
    await patiently(() => exchange('PATCH', PATH, { secrets: { [name]: value } }));
    await client.invalidateQueries({ queryKey: secrets.queryKey });
  }

  const remove = (name: string) =>
    confirm({
      title: `Delete the secret ${name}?`,
      text: 'Functions lose it with their next invocation. Its value cannot be recovered.',
      action: 'Delete',
      message: `Deleted ${name}`,
      work: () => change(name, null),
    });

  return (
    <Stack maw={900}>
      <PageHeader
        title="Secrets"
        description="Environment variables for all functions. Changes need no redeployment, and values are never shown."
      >
        {editable && <AddButton onClick={() => setEdited('')}>New secret</AddButton>}
      </PageHeader>
      {error && <Failure error={error} />}
      {data?.length === 0 && (
        <Empty title="No secrets yet">Functions read them with Deno.env.get.</Empty>
      )}
      <ListTable headers={['Name', 'Updated', '']} minWidth={320}>
        {data?.map(({ name, updated_at }) => (
          <Table.Tr key={name}>
            <Table.Td className="wrap">
              <code>{name}</code>
            </Table.Td>
            <Table.Td>{time(updated_at)}</Table.Td>
            <RowActions
              name={name}
              editable={editable}
              dropLabel="Delete"
              onEdit={() => setEdited(name)}
              onDrop={() => remove(name)}
            />
          </Table.Tr>
        ))}
      </ListTable>
      {edited !== undefined && (
        <SecretForm
          stored={edited}
          taken={data?.map(({ name }) => name) ?? []}
          onSave={change}
          onClose={() => setEdited(undefined)}
        />
      )}
    </Stack>
  );
}

function SecretForm(props: {
  stored: string;
  taken: string[];
  onSave: (name: string, value: string) => Promise<void>;
  onClose: () => void;
}) {
  const { stored } = props;
  const [name, setName] = useState(stored);
  const [value, setValue] = useState('');
  const isTaken = !stored && props.taken.includes(name);
  return (
    <FormModal
      opened
      title={stored ? `Replace ${stored}` : 'New secret'}
      submit="Save"
      failed="Could not save the secret"
      // A draft would store the value in the browser.
      draft={null}
      disabled={isTaken}
      onSubmit={() => props.onSave(name, value)}
      onClose={props.onClose}
    >
      {!stored && (
        <TextInput
          label="Name"
          placeholder="STRIPE_SECRET_KEY"
          required
          withAsterisk={false}
          data-autofocus
          error={isTaken && 'A secret with this name exists'}
          value={name}
          onChange={(event) => setName(event.currentTarget.value.trim())}
        />
      )}
      <Textarea
        label="Value"
        required
        withAsterisk={false}
        autosize
        maxRows={10}
        autoComplete="off"
        spellCheck={false}
        value={value}
        onChange={(event) => setValue(event.currentTarget.value)}
      />
    </FormModal>
  );
}
