import { Button, Group, Stack, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { type FormEvent, type ReactNode, useRef, useState } from 'react';
import { account, showCode } from '../api/account';
import { Failure } from '../ui/Failure';
import { codeError } from './messages';

/** Asks for the code that the app shows now. The session then has shown this factor. */
export function CodeForm(props: {
  /** The factor's id. */
  factor: string;
  /** The name of the button. */
  submit: string;
  onShown?: () => void;
  /** Further buttons. */
  children?: ReactNode;
}) {
  const client = useQueryClient();
  const input = useRef<HTMLInputElement>(null);
  const [code, setCode] = useState('');
  const [error, setError] = useState<unknown>(null);
  const [isRefused, setRefused] = useState(false);
  const [busy, setBusy] = useState(false);

  async function show(event: FormEvent) {
    event.preventDefault();
    setBusy(true);
    setError(null);
    try {
      await showCode(props.factor, code);
      props.onShown?.();
      await client.invalidateQueries({ queryKey: account.queryKey });
      await client.invalidateQueries({ queryKey: ['users'] });
    } catch (failure) {
      const told = codeError(failure);
      setError(told);
      // While no node leads, the code is as good as before.
      setRefused(told !== failure);
      if (told !== failure) setCode('');
      input.current?.focus();
    } finally {
      setBusy(false);
    }
  }

  return (
    <form onSubmit={show}>
      <Stack>
        <TextInput
          ref={input}
          label="Code"
          description="The six-digit code from your authenticator app"
          value={code}
          onChange={(event) => setCode(event.currentTarget.value)}
          inputMode="numeric"
          autoComplete="one-time-code"
          name="code"
          required
          autoFocus
          data-autofocus
        />
        {error !== null && (
          <Failure
            error={error}
            title={isRefused ? 'The code was not accepted' : 'Could not verify the code'}
          />
        )}
        <Group>
          <Button type="submit" loading={busy}>
            {props.submit}
          </Button>
          {props.children}
        </Group>
      </Stack>
    </form>
  );
}
