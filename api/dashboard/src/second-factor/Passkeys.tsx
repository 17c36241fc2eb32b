import { Button, Group, Stack, Text, Title } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import {
  addPasskey,
  hasAuthenticators,
  type Passkey,
  passkeys,
  removePasskey,
} from '../api/passkeys';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { done } from '../ui/notify';

const nameOf = (passkey: Passkey): string => passkey.friendly_name || 'Passkey';

/** The passkeys of the signed-in admin. */
export function Passkeys({ editable }: { editable: boolean }) {
  const client = useQueryClient();
  const { data = [], error } = useQuery(passkeys);
  const [failure, setFailure] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);

  const reload = () => client.invalidateQueries({ queryKey: passkeys.queryKey });

  async function add() {
    setBusy(true);
    setFailure(null);
    try {
      await addPasskey();
      done('Added a passkey');
      await reload();
    } catch (refusal) {
      setFailure(refusal);
    } finally {
      setBusy(false);
    }
  }

  const remove = (passkey: Passkey) =>
    confirm({
      title: 'Remove this passkey?',
      text: 'You can no longer sign in with it. Your password and other passkeys still work.',
      action: 'Remove',
      message: 'Removed the passkey',
      work: async () => {
        await removePasskey(passkey.id);
        await reload();
      },
    });

  return (
    <Stack mt="lg">
      <Group justify="space-between">
        <Title order={2}>Passkeys</Title>
        {editable && hasAuthenticators() && (
          <Button size="xs" onClick={add} loading={busy}>
            Add a passkey
          </Button>
        )}
      </Group>
      <Text size="sm">
        A passkey lets you sign in with this device, a phone or a security key instead of a
        password.
        {!hasAuthenticators() &&
          ' Passkeys are not available on this page. Open the dashboard by hostname instead of IP address.'}
      </Text>
      {error && <Failure error={error} />}
      {failure !== null && <Failure error={failure} title="Could not add the passkey" />}
      {data.map((passkey) => (
        <Group key={passkey.id} className="card" p="sm" justify="space-between">
          <div>
            <Text size="sm" fw={500}>
              {nameOf(passkey)}
            </Text>
            <Text size="sm" c="dimmed">
              added {time(passkey.created_at)}
              {passkey.last_used_at && `, last used ${time(passkey.last_used_at)}`}
            </Text>
          </div>
          {editable && (
            <Button
              size="compact-xs"
              variant="default"
              onClick={() => remove(passkey)}
              aria-label={`Remove ${nameOf(passkey)}, added ${time(passkey.created_at)}`}
            >
              Remove
            </Button>
          )}
        </Group>
      ))}
    </Stack>
  );
}
