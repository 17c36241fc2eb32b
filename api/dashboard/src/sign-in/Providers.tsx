import { Button, Group, Stack, Text } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { ADDRESS } from '../api/site';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { ProviderForm } from './ProviderForm';
import { changeSettings, type Settings, settings as settingsQuery } from './settings';

/** Lists the OAuth and OIDC providers that users can sign in with. */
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
        Use a built-in provider, such as Apple, Google or GitHub, or any OpenID Connect (OIDC)
        provider. Register this callback URL with the provider:
      </Text>
      <Code text={`${base.replace(/\/$/, '')}/auth/v1/callback`} label="Callback URL" />
      {names.map((name) => (
        <Group key={name} className="card" p="sm" justify="space-between">
          <div>
            <Text size="sm" fw={500}>
              {name}
            </Text>
            <Text size="sm" c="dimmed">
              {settings.providers[name]?.issuer || settings.providers[name]?.base_url || 'Built-in'}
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
        <ProviderForm
          name={edited}
          settings={settings}
          onClose={() => setEdited(null)}
          onSaved={reload}
        />
      )}
    </Stack>
  );
}
