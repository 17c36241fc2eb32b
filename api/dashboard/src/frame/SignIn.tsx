import {
  Anchor,
  Button,
  Checkbox,
  Group,
  PasswordInput,
  SegmentedControl,
  Stack,
  Text,
  TextInput,
} from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { type Account, verified } from '../api/account';
import { fetchFromCluster } from '../api/members';
import { hasAuthenticators, signInWithPasskey } from '../api/passkeys';
import { ApiError, exchange, type Schemas, send } from '../api/request';
import { accountName, noteCluster, type Session, signIn, signInAs } from '../api/session';
import { PREFIX } from '../api/site';
import { Failure } from '../ui/Failure';
import { askAndSignOut } from './leave';
import { SignInCard } from './SignInCard';

/** Whether the node takes part in its cluster; asked without a key. */
async function readiness(): Promise<string | null> {
  const response = await fetchFromCluster('/health/ready');
  if (response.ok) return null;
  const text = await response.text();
  try {
    const said = JSON.parse(text) as { reason?: string; detail?: string };
    return said.reason ?? said.detail ?? text;
  } catch {
    return text;
  }
}

/** Whether a key or a token may do what the dashboard does. */
async function check(secret: string): Promise<void> {
  const answer = await send('/cluster', { headers: { Authorization: `Bearer ${secret}` } });
  noteCluster(((await answer.json()) as Schemas['Topology']).cluster_id);
}

type AdminSession = Session & { user?: Account };

/** Whether an admin still has to show a second factor, or to add one. */
async function needsFactor(session: AdminSession): Promise<boolean> {
  try {
    await check(session.access_token);
  } catch (error) {
    if (error instanceof ApiError && error.wantsFactor) return true;
    throw error;
  }
  return verified(session.user?.factors).length > 0;
}

/** `reason`: why a link did not sign in. `over`: a page waits for the same account. */
export function SignIn({ reason, over = false }: { reason: unknown; over?: boolean }) {
  const [admin, setAdmin] = useState(over && accountName() !== 'key');
  const [email, setEmail] = useState('');
  const [secret, setSecret] = useState('');
  const [stay, setStay] = useState(false);
  const [error, setError] = useState<unknown>(reason);
  const [busy, setBusy] = useState(false);
  const ready = useQuery({ queryKey: ['ready'], queryFn: readiness, refetchInterval: 2_000 });
  const takesPasskeys = hasAuthenticators();

  const withPassword = () =>
    exchange<AdminSession>('POST', '/auth/v1/token?grant_type=password', {
      email: email.trim(),
      password: secret,
    });

  async function enter(begin: () => Promise<AdminSession>) {
    setBusy(true);
    setError(null);
    try {
      if (admin) {
        const session = await begin();
        signInAs(session, await needsFactor(session));
      } else {
        await check(secret.trim());
        signIn(secret.trim(), stay);
      }
    } catch (failure) {
      setError(
        admin && failure instanceof ApiError && failure.status === 403
          ? new Error('This user is not an admin. Create an admin with `aerodb admin create`.')
          : !admin && failure instanceof ApiError && failure.status === 401
            ? new Error('Invalid key for this cluster. Check that you copied the entire key.')
            : failure,
      );
    } finally {
      setBusy(false);
    }
  }

  function submit(event: FormEvent) {
    event.preventDefault();
    void enter(withPassword);
  }

  return (
    <SignInCard over={over}>
      <form onSubmit={submit}>
        <Stack>
          {over && (
            <Text size="sm">Your session has ended. Sign in to continue where you left off.</Text>
          )}
          <SegmentedControl
            size="xs"
            value={admin ? 'admin' : 'key'}
            onChange={(to) => {
              setAdmin(to === 'admin');
              setSecret('');
              setError(null);
            }}
            data={[
              { value: 'key', label: 'Service key' },
              { value: 'admin', label: 'Admin account' },
            ]}
          />
          {admin && (
            <TextInput
              label="Email"
              type="email"
              name="email"
              autoComplete="username"
              value={email}
              onChange={(event) => setEmail(event.currentTarget.value)}
              required
            />
          )}
          <PasswordInput
            label={admin ? 'Password' : 'Service key'}
            description={
              admin
                ? undefined
                : 'The value of AERODB_SERVICE_KEY, or the contents of service_key_file'
            }
            value={secret}
            onChange={(event) => setSecret(event.currentTarget.value)}
            autoComplete="current-password"
            name={admin ? 'password' : 'key'}
            required
            autoFocus
          />
          {!admin && (
            <Checkbox
              label="Stay signed in on this browser"
              checked={stay}
              onChange={(event) => setStay(event.currentTarget.checked)}
            />
          )}
          {error !== null && <Failure error={error} title="Sign-in failed" />}
          {ready.data && (
            <Text size="sm" c="dimmed" role="status">
              This node is not ready: {ready.data}
            </Text>
          )}
          {admin && (
            <Anchor href={`${PREFIX}/auth/v1/account?page=forgotten&from=dashboard`} size="sm">
              Forgot password?
            </Anchor>
          )}
          <Group grow>
            <Button type="submit" loading={busy}>
              Sign in
            </Button>
            {over && (
              <Button variant="default" disabled={busy} onClick={askAndSignOut}>
                Sign out
              </Button>
            )}
            {admin && takesPasskeys && (
              <Button
                variant="default"
                disabled={busy}
                onClick={() => enter(() => signInWithPasskey<AdminSession>())}
              >
                Use a passkey
              </Button>
            )}
          </Group>
        </Stack>
      </form>
    </SignInCard>
  );
}
