import {
  Button,
  Group,
  NumberInput,
  PasswordInput,
  Select,
  Stack,
  TagsInput,
  Text,
  TextInput,
  Title,
} from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { type FormEvent, useState } from 'react';
import type { JsonObject } from '../api/json';
import { attempt, confirm } from '../ui/confirm';
import { changeFunction, deleteFunction, type Fn } from './functions';

const LIMITS: [string, string, number, string][] = [
  ['cpu_ms_max', 'CPU time limit', 1, ' ms'],
  ['wall_ms_max', 'Timeout', 1_000, ' s'],
  ['memory_bytes_max', 'Memory limit', 1 << 20, ' MiB'],
];

/** Who may call a function, its variables, hosts and limits. */
export function Settings({ fn, editable }: { fn: Fn; editable: boolean }) {
  const client = useQueryClient();
  const navigate = useNavigate();
  const [access, setAccess] = useState(Array.isArray(fn.access) ? 'roles' : fn.access);
  const [roles, setRoles] = useState(Array.isArray(fn.access) ? fn.access : []);
  const [hosts, setHosts] = useState(fn.allowed_hosts ?? []);
  const [limits, setLimits] = useState(fn.limits);

  const save = (change: JsonObject, message: string) =>
    attempt(
      async () => {
        await changeFunction(fn.name, change);
        await client.invalidateQueries({ queryKey: ['functions'] });
      },
      message,
      'Could not save',
    );

  const remove = () =>
    confirm({
      title: `Delete the function ${fn.name}?`,
      text: 'Its versions, variables and triggers are deleted as well.',
      action: 'Delete',
      message: `Deleted ${fn.name}`,
      work: async () => {
        await deleteFunction(fn.name);
        await navigate({ to: '/functions' });
        await client.invalidateQueries({ queryKey: ['functions'] });
      },
    });

  return (
    <Stack maw={620}>
      <Select
        label="Access"
        data={[
          { value: 'public', label: 'anyone, no key required' },
          { value: 'key', label: 'any key or signed-in user' },
          { value: 'user', label: 'signed-in users' },
          { value: 'roles', label: 'users with specific roles' },
        ]}
        value={access}
        onChange={(to) => setAccess(to ?? 'key')}
        allowDeselect={false}
        disabled={!editable}
      />
      {access === 'roles' && (
        <TagsInput label="Roles" value={roles} onChange={setRoles} disabled={!editable} />
      )}
      <TagsInput
        label="Allowed hosts"
        placeholder={hosts.length === 0 ? 'all public hosts, or e.g. *.example.com' : ''}
        value={hosts}
        onChange={setHosts}
        disabled={!editable}
      />
      <Group grow>
        {LIMITS.map(([name, label, scale, unit]) => (
          <NumberInput
            key={name}
            label={label}
            suffix={unit}
            min={1}
            value={(limits[name] ?? 0) / scale}
            onChange={(to) => setLimits({ ...limits, [name]: Math.round(Number(to) * scale) })}
            disabled={!editable}
          />
        ))}
      </Group>
      {editable && (
        <Group>
          <Button
            size="xs"
            onClick={() =>
              save(
                {
                  access: access === 'roles' ? roles : access,
                  allowed_hosts: hosts.length > 0 ? hosts : null,
                  limits,
                },
                'Saved',
              )
            }
          >
            Save
          </Button>
          <Button size="xs" variant="default" onClick={remove}>
            Delete the function …
          </Button>
        </Group>
      )}
      <Variables fn={fn} editable={editable} onSave={save} />
    </Stack>
  );
}

function Variables(props: {
  fn: Fn;
  editable: boolean;
  onSave: (change: JsonObject, message: string) => Promise<boolean>;
}) {
  const { fn, editable, onSave } = props;
  const [name, setName] = useState('');
  const [value, setValue] = useState('');

  async function submit(event: FormEvent) {
    event.preventDefault();
    if (await onSave({ env: { [name.trim()]: value } }, `Saved ${name.trim()}`)) {
      setName('');
      setValue('');
    }
  }

  return (
    <Stack gap="xs" component="section">
      <Title order={2}>Environment variables</Title>
      <Text size="sm" c="dimmed">
        Read them with Deno.env.get. Values are hidden after you save them.
      </Text>
      {fn.env.map((one) => (
        <Group key={one} gap="xs">
          <code>{one}</code>
          {editable && (
            <Button
              size="compact-xs"
              variant="default"
              onClick={() => onSave({ env: { [one]: null } }, `Removed ${one}`)}
              aria-label={`Remove ${one}`}
            >
              Remove
            </Button>
          )}
        </Group>
      ))}
      {editable && (
        <form onSubmit={submit}>
          <Group align="flex-end" gap="sm">
            <TextInput
              size="xs"
              label="Name"
              placeholder="SMTP_HOST"
              value={name}
              onChange={(event) => setName(event.currentTarget.value)}
              required
            />
            <PasswordInput
              size="xs"
              w={240}
              label="Value"
              value={value}
              onChange={(event) => setValue(event.currentTarget.value)}
              autoComplete="off"
            />
            <Button size="xs" type="submit">
              Set
            </Button>
          </Group>
        </form>
      )}
    </Stack>
  );
}
