import { Button, Group, Stack, Text } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { account } from '../api/account';
import { Failure } from '../ui/Failure';

/** Asks for a security key, or another authenticator. The session then has shown it. */
export function KeyForm(props: {
  /** What the button does. */
  work: () => Promise<void>;
  onShown?: () => void;
  /** Further buttons. */
  children?: ReactNode;
}) {
  const client = useQueryClient();
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);

  async function show() {
    setBusy(true);
    setError(null);
    try {
      await props.work();
      props.onShown?.();
      await client.invalidateQueries({ queryKey: account.queryKey });
      await client.invalidateQueries({ queryKey: ['users'] });
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <Stack>
      <Text size="sm">
        When your browser prompts you, insert or tap your security key, then touch it.
      </Text>
      {error !== null && <Failure error={error} title="The key was not accepted" />}
      <Group>
        <Button onClick={show} loading={busy} autoFocus data-autofocus>
          Use security key
        </Button>
        {props.children}
      </Group>
    </Stack>
  );
}
