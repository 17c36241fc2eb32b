import { Button, Group, MultiSelect, Stack, Switch, Table, Text, TextInput } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { write } from '../api/request';
import { ADDRESS } from '../api/site';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { time } from '../ui/format';
import { buckets, type MadeS3Key, s3Keys } from './files';

/** Keys for tools that speak S3, such as rclone and the AWS command line. */
export function S3Keys({ editable }: { editable: boolean }) {
  const client = useQueryClient();
  const { data, error } = useQuery(s3Keys);
  const [opened, modal] = useDisclosure();
  const [made, setMade] = useState<MadeS3Key | null>(null);
  const reload = () => client.invalidateQueries({ queryKey: s3Keys.queryKey });
  return (
    <Stack>
      <Text size="sm">
        S3 clients such as rclone and the AWS CLI connect to this endpoint on any node, using an S3
        key:
      </Text>
      <Code text={`${ADDRESS}/storage/v1/s3`} label="S3 endpoint" />
      {editable && (
        <Group>
          <Button size="xs" onClick={modal.open}>
            New S3 key
          </Button>
        </Group>
      )}
      {made && (
        <Stack className="card" p="sm" gap="xs">
          <Text size="sm">Copy the secret now. It will not be shown again.</Text>
          <Code
            text={[
              `export AWS_ACCESS_KEY_ID=${made.access_key_id}`,
              `export AWS_SECRET_ACCESS_KEY=${made.secret_access_key}`,
              `aws s3 ls --endpoint-url ${ADDRESS}/storage/v1/s3 --region us-east-1`,
            ].join('\n')}
            label="S3 key"
          />
        </Stack>
      )}
      {error && <Failure error={error} />}
      {data && data.length > 0 && (
        <Table.ScrollContainer minWidth={620} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Access key ID</Table.Th>
                <Table.Th>Buckets</Table.Th>
                <Table.Th>Created</Table.Th>
                <Table.Td />
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.map((key) => (
                <Table.Tr key={key.id}>
                  <Table.Td>{key.name}</Table.Td>
                  <Table.Td>
                    <code>{key.id}</code>
                  </Table.Td>
                  <Table.Td>
                    {key.buckets?.join(', ') ?? 'all'}
                    {key.read_only && ', read-only'}
                  </Table.Td>
                  <Table.Td>{time(key.created_at)}</Table.Td>
                  <Table.Td className="number">
                    {editable && (
                      <Button
                        size="compact-xs"
                        variant="default"
                        onClick={() =>
                          confirm({
                            title: `Revoke the S3 key “${key.name}”?`,
                            text: 'Clients that use this key will lose access.',
                            action: 'Revoke',
                            message: `Revoked ${key.name}`,
                            work: async () => {
                              await write('DELETE', `/admin/s3-keys/${key.id}`);
                              await reload();
                            },
                          })
                        }
                      >
                        Revoke
                      </Button>
                    )}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      <NewKey
        opened={opened}
        onClose={modal.close}
        onMade={async (key) => {
          setMade(key);
          await reload();
        }}
      />
    </Stack>
  );
}

function NewKey(props: {
  opened: boolean;
  onClose: () => void;
  onMade: (key: MadeS3Key) => Promise<void>;
}) {
  const known = useQuery(buckets).data ?? [];
  const [name, setName] = useState('');
  const [chosen, setChosen] = useState<string[]>([]);
  const [readOnly, setReadOnly] = useState(false);

  async function submit() {
    const { value } = await write<MadeS3Key>('POST', '/admin/s3-keys', {
      name: name.trim(),
      read_only: readOnly,
      ...(chosen.length > 0 ? { buckets: chosen } : {}),
    });
    setName('');
    await props.onMade(value);
  }

  return (
    <FormModal
      opened={props.opened}
      onClose={props.onClose}
      title="New S3 key"
      submit="Create"
      failed="Could not create"
      onSubmit={submit}
      choices={{
        Buckets: choice(chosen, setChosen),
      }}
    >
      <TextInput
        label="Name"
        description="Describes what the key is used for"
        value={name}
        onChange={(event) => setName(event.currentTarget.value)}
        required
        data-autofocus
      />
      <MultiSelect
        label="Buckets"
        placeholder={chosen.length === 0 ? 'all' : ''}
        data={known.map(({ id }) => id)}
        value={chosen}
        onChange={setChosen}
      />
      <Switch
        label="Read-only"
        checked={readOnly}
        onChange={(event) => setReadOnly(event.currentTarget.checked)}
      />
    </FormModal>
  );
}
