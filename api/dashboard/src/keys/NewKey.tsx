import {
  Button,
  Checkbox,
  Group,
  Modal,
  MultiSelect,
  Radio,
  Select,
  Stack,
  Text,
  TextInput,
} from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconPlus } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { collections } from '../api/queries';
import type { Schemas } from '../api/request';
import { Code } from '../ui/Code';
import { DialogActions } from '../ui/DialogActions';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { type Key, useCreateKey } from './keys';

const KINDS: [Key['kind'], string, string][] = [
  ['publishable', 'Publishable', 'For web and mobile apps. Grants anonymous access only.'],
  [
    'scoped',
    'Scoped',
    'For jobs and servers. Grants access to all documents in selected collections.',
  ],
  ['read_only', 'Read-only', 'For coding agents. Reads all app data, but cannot change anything.'],
  ['service', 'Service', 'Grants full access. Keep it secret.'],
];
const OPERATIONS = ['select', 'insert', 'update', 'delete'];
const DAY_MS = 86_400_000;

/** Creates a key. A secret one is shown once. */
export function NewKey() {
  const create = useCreateKey();
  const known = useQuery(collections).data ?? [];
  const [opened, modal] = useDisclosure();
  const [name, setName] = useState('');
  const [kind, setKind] = useState<Key['kind']>('publishable');
  const [chosen, setChosen] = useState<string[]>([]);
  const [operations, setOperations] = useState(['select']);
  const [databaseUser, setDatabaseUser] = useState('');
  const canLogIn = kind === 'service' || kind === 'read_only';
  const [days, setDays] = useState('');
  const [made, setMade] = useState<Schemas['MadeKey'] | null>(null);

  async function submit() {
    const body: JsonObject = { name: name.trim(), kind };
    if (kind === 'scoped') {
      body.operations = operations;
      if (chosen.length > 0) body.collections = chosen;
    }
    if (kind !== 'service' && days)
      body.expires_at = new Date(Date.now() + Number(days) * DAY_MS).toISOString();
    if (canLogIn && databaseUser) body.database_user = databaseUser;
    setMade(await create(body));
    setDatabaseUser('');
    setName('');
  }

  return (
    <>
      <Button size="xs" leftSection={<IconPlus size={14} />} onClick={modal.open}>
        New key
      </Button>
      <FormModal
        opened={opened}
        onClose={modal.close}
        title="New key"
        submit="Create"
        failed="Could not create"
        onSubmit={submit}
        choices={{
          Collections: choice(chosen, setChosen),
          Operations: choice(operations, setOperations),
          Days: choice(days, setDays),
        }}
        disabled={kind === 'scoped' && operations.length === 0}
      >
        <TextInput
          label="Name"
          description="Describes what the key is used for"
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
          required
          data-autofocus
        />
        <Radio.Group label="Type" value={kind} onChange={(to) => setKind(to as Key['kind'])}>
          <Stack gap="xs" mt={4}>
            {KINDS.map(([value, label, description]) => (
              <Radio key={value} value={value} label={label} description={description} />
            ))}
          </Stack>
        </Radio.Group>
        {kind === 'scoped' && (
          <>
            <MultiSelect
              label="Collections"
              placeholder={chosen.length === 0 ? 'all' : ''}
              data={known.map((collection) => collection.name)}
              value={chosen}
              onChange={setChosen}
              searchable
            />
            <Checkbox.Group label="Operations" value={operations} onChange={setOperations}>
              <Group mt={4}>
                {OPERATIONS.map((operation) => (
                  <Checkbox key={operation} value={operation} label={operation} />
                ))}
              </Group>
            </Checkbox.Group>
          </>
        )}
        {canLogIn && (
          <TextInput
            label="Database user"
            description="Optional. PostgreSQL clients log in as this user, with the key as the password."
            autoComplete="off"
            value={databaseUser}
            onChange={(event) => setDatabaseUser(event.currentTarget.value.trim())}
          />
        )}
        {kind !== 'service' && (
          <Select
            label="Expires"
            value={days}
            onChange={(to) => setDays(to ?? '')}
            allowDeselect={false}
            data={[
              { value: '', label: 'never' },
              { value: '7', label: 'in a week' },
              { value: '30', label: 'in 30 days' },
              { value: '90', label: 'in 90 days' },
              { value: '365', label: 'in a year' },
            ]}
          />
        )}
      </FormModal>
      <Modal
        opened={made !== null}
        onClose={() => setMade(null)}
        title={`Key “${made?.name}”`}
        size="lg"
        closeOnClickOutside={false}
        closeButtonProps={{ 'aria-label': 'Close' }}
      >
        <Stack>
          <Text size="sm">
            {made?.kind === 'publishable'
              ? 'This key is safe to embed in your apps. You can view it again in the key list.'
              : 'Copy the key now. The cluster stores only its hash, so it cannot be shown again.'}
          </Text>
          <Code text={made?.key ?? ''} label="Key" />
          <DialogActions>
            <Button onClick={() => setMade(null)}>Done</Button>
          </DialogActions>
        </Stack>
      </Modal>
    </>
  );
}
