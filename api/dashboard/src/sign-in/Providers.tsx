import { Autocomplete, Button, Group, PasswordInput, Stack, Text, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { ADDRESS } from '../api/site';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import { changeSettings, type Settings, settings as settingsQuery } from './settings';

/** Issuers that people often want. */
const ISSUERS: Record<string, string> = {
  github: '',
  google: 'https://accounts.google.com',
  gitlab: 'https://gitlab.com',
};

/** Services that users may sign in with, beside a password. */
export function Providers({ settings, editable }: { settings: Settings; editable: boolean }) {
  const client = useQueryClient();
  const [edited, setEdited] = useState<string | null>(null);
  const base = settings.public_url || ADDRESS;
  const reload = () => client.invalidateQueries({ queryKey: settingsQuery.queryKey });
  const names = Object.keys(settings.providers);

  const remove = (name: string) =>
    confirm({
      title: `Remove the provider ${name}?`,
      text: 'Users who have no other sign-in method are locked out until you add it again.',
      action: 'Remove',
      message: `Removed ${name}`,
      work: async () => {
        await changeSettings({ providers: { [name]: null } });
        await reload();
      },
    });

  return (
    <Stack>
      <Text size="sm">
        GitHub and any OpenID Connect (OIDC) provider are supported. Register this callback URL with
        the provider:
      </Text>
      <Code text={`${base.replace(/\/$/, '')}/auth/v1/callback`} label="Callback URL" />
      {names.map((name) => (
        <Group key={name} className="card" p="sm" justify="space-between">
          <div>
            <Text size="sm" fw={500}>
              {name}
            </Text>
            <Text size="sm" c="dimmed">
              {settings.providers[name]?.issuer || 'github.com'}
            </Text>
          </div>
          {editable && (
            <Group gap="xs">
              <Button size="compact-xs" variant="default" onClick={() => setEdited(name)}>
                Edit
              </Button>
              <Button size="compact-xs" variant="default" onClick={() => remove(name)}>
                Remove
              </Button>
            </Group>
          )}
        </Group>
      ))}
      {editable && (
        <Group>
          <Button size="xs" onClick={() => setEdited('')}>
            Add a provider
          </Button>
        </Group>
      )}
      {edited !== null && (
        <Provider
          name={edited}
          settings={settings}
          onClose={() => setEdited(null)}
          onSaved={reload}
        />
      )}
    </Stack>
  );
}

function Provider(props: {
  name: string;
  settings: Settings;
  onClose: () => void;
  onSaved: () => Promise<void>;
}) {
  const known = props.settings.providers[props.name];
  const [name, setName] = useState(props.name);
  const [issuer, setIssuer] = useState(known?.issuer ?? '');
  const [id, setId] = useState(known?.client_id ?? '');
  const [secret, setSecret] = useState('');

  async function submit() {
    const provider: JsonObject = { client_id: id.trim(), issuer: issuer.trim() };
    if (secret) provider.client_secret = secret;
    await changeSettings({ providers: { [name.trim()]: provider } });
    done(`Users can now sign in with ${name.trim()}`);
    await props.onSaved();
  }

  return (
    <FormModal
      opened
      onClose={props.onClose}
      title={props.name || 'New provider'}
      submit="Save"
      failed="Could not save"
      onSubmit={submit}
    >
      <Autocomplete
        label="Name"
        description="Used in your app as signInWithOAuth({ provider: NAME })"
        data={Object.keys(ISSUERS)}
        value={name}
        onChange={(to) => {
          setName(to);
          if (ISSUERS[to] !== undefined) setIssuer(ISSUERS[to]);
        }}
        disabled={props.name !== ''}
        required
        data-autofocus
      />
      {name !== 'github' && (
        <TextInput
          label="Issuer"
          placeholder="https://login.company.example"
          value={issuer}
          onChange={(event) => setIssuer(event.currentTarget.value)}
          required
        />
      )}
      <TextInput
        label="Client ID"
        value={id}
        onChange={(event) => setId(event.currentTarget.value)}
        required
      />
      <PasswordInput
        label="Client secret"
        description={known ? 'Unchanged' : undefined}
        value={secret}
        onChange={(event) => setSecret(event.currentTarget.value)}
        autoComplete="off"
      />
    </FormModal>
  );
}
