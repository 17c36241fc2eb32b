import { Button, Checkbox, SegmentedControl, Text, TextInput } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconPlus } from '@tabler/icons-react';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { write } from '../api/request';
import type { OperatorRole } from '../api/rights';
import { useOpening } from '../frame/opening';
import { NewPassword } from '../sign-in/NewPassword';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import { Roles } from './Roles';
import { createUser, roleChange } from './users';

/** Creates a user with a password, or invites one by mail. */
export function NewUser() {
  const client = useQueryClient();
  const [opened, modal] = useDisclosure();
  const [invited, setInvited] = useState(false);
  useOpening('new', modal.open);
  useOpening('invite', () => {
    setInvited(true);
    modal.open();
  });
  const [email, setEmail] = useState('');
  const [password, setPassword] = useState('');
  const [role, setRole] = useState('authenticated');
  const [operator, setOperator] = useState<OperatorRole>('owner');
  const [confirmed, setConfirmed] = useState(true);

  async function submit() {
    const address = email.trim();
    if (invited) await write('POST', '/auth/v1/invite', { email: address });
    else
      await createUser({
        email: address,
        password,
        email_confirm: confirmed,
        ...roleChange(undefined, role, operator),
      });
    done(invited ? `Invited ${address}` : `Created ${address}`);
    setEmail('');
    setPassword('');
    await client.invalidateQueries({ queryKey: ['users'] });
  }

  return (
    <>
      <Button size="xs" leftSection={<IconPlus size={14} />} onClick={modal.open}>
        New user
      </Button>
      <FormModal
        opened={opened}
        onClose={modal.close}
        title="New user"
        submit={invited ? 'Invite' : 'Create'}
        failed={invited ? 'Could not send the invitation' : 'Could not create'}
        onSubmit={submit}
      >
        <SegmentedControl
          value={invited ? 'invite' : 'create'}
          onChange={(to) => setInvited(to === 'invite')}
          data={[
            { value: 'create', label: 'With a password' },
            { value: 'invite', label: 'Invite by email' },
          ]}
        />
        <TextInput
          label="Email"
          type="email"
          value={email}
          onChange={(event) => setEmail(event.currentTarget.value)}
          autoComplete="off"
          required
          data-autofocus
        />
        {invited ? (
          <Text size="sm" c="dimmed">
            The user follows the link in the email and sets a password in your app. This requires an
            SMTP server in the authentication settings.
          </Text>
        ) : (
          <>
            <NewPassword
              label="Password"
              value={password}
              onChange={(event) => setPassword(event.currentTarget.value)}
              required
            />
            <Roles
              description="Used in policies. Admins can also sign in to the dashboard."
              role={role}
              onRole={setRole}
              operator={operator}
              onOperator={setOperator}
            />
            <Checkbox
              label="Email address is confirmed"
              checked={confirmed}
              onChange={(event) => setConfirmed(event.currentTarget.checked)}
            />
          </>
        )}
      </FormModal>
    </>
  );
}
