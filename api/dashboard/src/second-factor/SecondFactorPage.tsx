import { Button, Group, Modal, Stack, Text, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { account, type Factor, removeFactor, useAccount, verified } from '../api/account';
import { useLock } from '../frame/settings';
import { confirm } from '../ui/confirm';
import { time } from '../ui/format';
import { done } from '../ui/notify';
import { PageHeader } from '../ui/PageHeader';
import { Enrollment } from './Enrollment';
import { factorName, freeName } from './messages';
import { Passkeys } from './Passkeys';

/** The second factors of the signed-in admin. */
export function SecondFactorPage() {
  const client = useQueryClient();
  const [locked] = useLock();
  const admin = useAccount();
  const factors = verified(admin?.factors);

  const remove = (factor: Factor) =>
    confirm({
      title: `Remove ${factorName(factor)}?`,
      text:
        factors.length > 1
          ? 'You can no longer sign in with it. Your other factors still work.'
          : 'This is your only factor. You will sign in with only your password, unless this cluster requires MFA.',
      action: 'Remove',
      message: `Removed ${factorName(factor)}`,
      work: async () => {
        await removeFactor(factor.id);
        await client.invalidateQueries({ queryKey: account.queryKey });
        await client.invalidateQueries({ queryKey: ['users'] });
      },
    });

  return (
    <Stack maw={760}>
      <PageHeader
        title="Multi-factor authentication"
        description={
          admin
            ? 'With multi-factor authentication (MFA), signing in requires a code from your authenticator app or a security key in addition to your password.'
            : 'You are signed in with a key. To set up MFA, sign out and sign in with an admin account.'
        }
      >
        {admin && !locked && <Add factors={factors} />}
      </PageHeader>
      {admin && factors.length === 0 && (
        <Text size="sm" c="dimmed">
          You have not set up MFA.
        </Text>
      )}
      {factors.map((factor) => (
        <Group key={factor.id} className="card" p="sm" justify="space-between">
          <div>
            <Text size="sm" fw={500}>
              {factorName(factor)}
            </Text>
            <Text size="sm" c="dimmed">
              added {time(factor.created_at)}
            </Text>
          </div>
          {!locked && (
            <Button
              size="compact-xs"
              variant="default"
              onClick={() => remove(factor)}
              aria-label={`Remove ${factorName(factor)}`}
            >
              Remove
            </Button>
          )}
        </Group>
      ))}
      {factors.length === 1 && (
        <Text size="sm" c="dimmed">
          Add a backup factor on another device in case you lose this one.
        </Text>
      )}
      {admin && <Passkeys editable={!locked} />}
    </Stack>
  );
}

/** Names a factor, then adds it. */
function Add({ factors }: { factors: Factor[] }) {
  const [opened, setOpened] = useState(false);
  const [name, setName] = useState('');
  const [isNamed, setNamed] = useState(false);

  function open() {
    setName(freeName(factors));
    setNamed(false);
    setOpened(true);
  }

  function next(event: FormEvent) {
    event.preventDefault();
    setNamed(true);
  }

  const close = () => setOpened(false);
  const cancel = (
    <Button variant="default" onClick={close}>
      Cancel
    </Button>
  );
  return (
    <>
      <Button size="xs" onClick={open}>
        Add a factor
      </Button>
      <Modal
        opened={opened}
        onClose={close}
        title="Add a factor"
        closeButtonProps={{ 'aria-label': 'Close' }}
      >
        {isNamed ? (
          <Enrollment
            name={name.trim()}
            onAdded={() => {
              close();
              done(`Added ${name.trim()}`);
            }}
          >
            {cancel}
          </Enrollment>
        ) : (
          <form onSubmit={next}>
            <Stack>
              <TextInput
                label="Name"
                description="For example, the name of the device"
                value={name}
                onChange={(event) => setName(event.currentTarget.value)}
                required
                data-autofocus
              />
              <Group>
                <Button type="submit">Next</Button>
                {cancel}
              </Group>
            </Stack>
          </form>
        )}
      </Modal>
    </>
  );
}
