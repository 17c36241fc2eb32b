import { Button, Group, Menu, Stack, Text, Title } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { exchange, write } from '../api/request';
import { ADDRESS } from '../api/site';
import { NewPassword } from '../sign-in/NewPassword';
import { Code } from '../ui/Code';
import { attempt, confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { done } from '../ui/notify';
import { changeUser, isBanned, nameOf, type User, userPath } from './users';

const BANS = [
  ['1 hour', '1h'],
  ['1 day', '24h'],
  ['30 days', '720h'],
  ['Permanently', '876000h'],
] as const;

/** Password, ban and the end of a user. */
export function Access(props: { user: User; editable: boolean; onDeleted: () => void }) {
  const { user, editable, onDeleted } = props;
  const client = useQueryClient();
  const reload = () => client.invalidateQueries({ queryKey: ['users'] });
  const banned = isBanned(user);

  const ban = (duration: string, message: string) =>
    attempt(
      async () => {
        await changeUser(user.id, { ban_duration: duration });
        await reload();
      },
      message,
      'Could not update',
    );

  const remove = (soft: boolean) =>
    confirm({
      title: `Delete ${nameOf(user)}?`,
      text: soft
        ? 'The email address, password and metadata are erased. An empty account remains so that document references stay valid.'
        : 'The user is signed out everywhere and permanently deleted. Documents that reference the user follow their on-delete rules.',
      action: 'Delete',
      message: `Deleted ${nameOf(user)}`,
      work: async () => {
        await write('DELETE', userPath(user.id), { should_soft_delete: soft });
        onDeleted();
        await reload();
      },
    });

  return (
    <Stack>
      <Part title="Password">
        <Password user={user} editable={editable} />
      </Part>
      <Part title="Ban">
        <Text size="sm">
          {banned
            ? `Banned until ${time(user.banned_until)}. All requests from this user are rejected until then.`
            : 'The user is not banned.'}
        </Text>
        {editable && (
          <Group>
            {banned ? (
              <Button size="xs" variant="default" onClick={() => ban('none', 'Ban lifted')}>
                Lift ban
              </Button>
            ) : (
              <Menu position="bottom-start">
                <Menu.Target>
                  <Button size="xs" variant="default">
                    Ban for …
                  </Button>
                </Menu.Target>
                <Menu.Dropdown>
                  {BANS.map(([label, duration]) => (
                    <Menu.Item
                      key={duration}
                      onClick={() => ban(duration, `Banned ${nameOf(user)}`)}
                    >
                      {label}
                    </Menu.Item>
                  ))}
                </Menu.Dropdown>
              </Menu>
            )}
          </Group>
        )}
      </Part>
      {editable && (
        <Part title="Delete">
          <Group>
            <Button size="xs" color="red.9" onClick={() => remove(false)}>
              Delete …
            </Button>
            <Button size="xs" variant="default" onClick={() => remove(true)}>
              Soft delete (keep ID) …
            </Button>
          </Group>
        </Part>
      )}
    </Stack>
  );
}

function Part({ title, children }: { title: string; children: ReactNode }) {
  return (
    <Stack className="card" p="sm" gap="xs" component="section">
      <Title order={2}>{title}</Title>
      {children}
    </Stack>
  );
}

/** A new password, or a link with which the user sets one. */
function Password({ user, editable }: { user: User; editable: boolean }) {
  const [password, setPassword] = useState('');
  const [link, setLink] = useState('');
  const [error, setError] = useState<unknown>(null);
  if (!editable) return <Text size="sm">Passwords are stored as hashes only.</Text>;

  async function run(work: () => Promise<void>) {
    setError(null);
    try {
      await work();
    } catch (failure) {
      setError(failure);
    }
  }

  const set = () =>
    run(async () => {
      await changeUser(user.id, { password });
      setPassword('');
      done('Password set and all sessions revoked');
    });
  const make = () =>
    run(async () => {
      // The link is copied, so that it proves nothing about the user's address.
      const body = { type: 'recovery', email: user.email, proves_email: false };
      const made = await exchange<{ action_link: string }>(
        'POST',
        '/auth/v1/admin/generate_link',
        body,
      );
      // Without a public URL in the settings, a link has no host.
      setLink(made.action_link.startsWith('/') ? ADDRESS + made.action_link : made.action_link);
    });
  const mail = () =>
    run(async () => {
      await write('POST', '/auth/v1/recover', { email: user.email });
      done(`Password reset email queued for ${user.email}`);
    });

  return (
    <Stack gap="xs">
      <Group align="flex-end" gap="xs">
        <NewPassword
          label="New password"
          value={password}
          onChange={(event) => setPassword(event.currentTarget.value)}
          w={260}
        />
        <Button variant="default" disabled={!password} onClick={set}>
          Set
        </Button>
      </Group>
      {user.email && (
        <Group gap="xs">
          <Button size="xs" variant="default" onClick={mail}>
            Send reset email
          </Button>
          <Button size="xs" variant="default" onClick={make}>
            Create reset link
          </Button>
        </Group>
      )}
      {link && (
        <>
          <Text size="sm">
            Anyone who opens this single-use link is signed in as this user and can set a password.
          </Text>
          <Code text={link} label="Link" />
        </>
      )}
      {error !== null && <Failure error={error} title="Action failed" />}
    </Stack>
  );
}
