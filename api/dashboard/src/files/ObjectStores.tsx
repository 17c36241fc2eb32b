import { Button, Group, Select, Stack, Table, Text, TextInput } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { FormModal } from '../ui/FormModal';
import { count } from '../ui/format';
import { done } from '../ui/notify';
import { deleteObjectStore, type ObjectStore, objectStores, putObjectStore } from './files';
import { KINDS, StoreFields, type StoreValues, storeSettings } from './StoreFields';

/** Object stores of other services, in which buckets can keep their files. */
export function ObjectStores({ editable }: { editable: boolean }) {
  const client = useQueryClient();
  const { data, error } = useQuery(objectStores);
  const [edited, setEdited] = useState<ObjectStore | 'new' | null>(null);
  const reload = () => client.invalidateQueries({ queryKey: objectStores.queryKey });

  const end = (name: string) =>
    confirm({
      title: `Delete the object store ${name}?`,
      text: 'You can delete an object store only if no bucket uses it. The remote bucket is not deleted.',
      action: 'Delete',
      message: `Deleted ${name}`,
      work: async () => {
        await deleteObjectStore(name);
        await reload();
      },
    });

  return (
    <Stack>
      <Text size="sm">
        To store more than fits on the nodes, a new bucket can use S3, Google Cloud Storage or
        Azure. All other buckets are replicated to every node.
      </Text>
      {editable && (
        <Group>
          <Button size="xs" onClick={() => setEdited('new')}>
            Add an object store
          </Button>
        </Group>
      )}
      {error && <Failure error={error} />}
      {data && data.length > 0 && (
        <Table.ScrollContainer minWidth={620} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Provider</Table.Th>
                <Table.Th>Remote bucket</Table.Th>
                <Table.Th className="number">Buckets</Table.Th>
                <Table.Td />
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.map((store) => (
                <Table.Tr key={store.name}>
                  <Table.Td>{store.name}</Table.Td>
                  <Table.Td>{store.endpoint ?? KINDS[store.type]?.label ?? store.type}</Table.Td>
                  <Table.Td>{store.bucket ?? store.container}</Table.Td>
                  <Table.Td className="number">{count(store.buckets)}</Table.Td>
                  <Table.Td className="number">
                    {editable && (
                      <Group gap="xs" justify="flex-end" wrap="nowrap">
                        <Button
                          size="compact-xs"
                          variant="default"
                          aria-label={`Edit ${store.name}`}
                          onClick={() => setEdited(store)}
                        >
                          Edit
                        </Button>
                        <Button
                          size="compact-xs"
                          variant="default"
                          aria-label={`Delete ${store.name}`}
                          onClick={() => end(store.name)}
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
      {edited && (
        <Settings
          store={edited === 'new' ? undefined : edited}
          onClose={() => setEdited(null)}
          onSaved={reload}
        />
      )}
    </Stack>
  );
}

function Settings(props: {
  store: ObjectStore | undefined;
  onClose: () => void;
  onSaved: () => Promise<void>;
}) {
  const { store } = props;
  const [name, setName] = useState(store?.name ?? '');
  const [type, setType] = useState(store?.type ?? 's3');
  const [values, setValues] = useState<StoreValues>(() =>
    Object.fromEntries(
      Object.entries(store ?? {}).filter(
        (entry): entry is [string, string] => typeof entry[1] === 'string',
      ),
    ),
  );

  async function submit() {
    await putObjectStore(name.trim(), storeSettings(type, values));
    done(`Saved ${name.trim()}`);
    await props.onSaved();
  }

  return (
    <FormModal
      opened
      onClose={props.onClose}
      title={store ? `Object store ${store.name}` : 'New object store'}
      submit={store ? 'Test and save' : 'Test and add'}
      failed="Could not save"
      onSubmit={submit}
    >
      <TextInput
        label="Name"
        value={name}
        onChange={(event) => setName(event.currentTarget.value)}
        disabled={store !== undefined}
        required
        data-autofocus
      />
      <Select
        label="Provider"
        data={Object.entries(KINDS).map(([value, { label }]) => ({ value, label }))}
        value={type}
        onChange={(value) => setType(value ?? 's3')}
        allowDeselect={false}
        disabled={store !== undefined}
      />
      <StoreFields type={type} values={values} onChange={setValues} />
    </FormModal>
  );
}
