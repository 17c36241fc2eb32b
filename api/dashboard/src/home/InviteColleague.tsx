import { Button, Group, Select, Stack, Text, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { OPERATOR_ROLES, type OperatorRole } from '../api/rights';
import { ADDRESS } from '../api/site';
import { useEditable } from '../frame/settings';
import { Code } from '../ui/Code';
import { attempt } from '../ui/confirm';
import { OPERATOR_ROLE_TEXTS } from '../users/Roles';
import { createUser, roleChange } from '../users/users';
import { invitation, newPassword } from './invitation';

/** Creates an admin, and shows what to send to them. */
export function InviteColleague() {
  const client = useQueryClient();
  const editable = useEditable('admins');
  const [email, setEmail] = useState('');
  const [role, setRole] = useState<OperatorRole>('owner');
  const [message, setMessage] = useState('');

  async function submit(event: FormEvent) {
    event.preventDefault();
    const [address, password] = [email.trim(), newPassword()];
    const body = { email: address, password, email_confirm: true };
    const work = async () => {
      await createUser({ ...body, ...roleChange(undefined, 'admin', role) });
      await client.invalidateQueries({ queryKey: ['users'] });
    };
    if (!(await attempt(work, `Created the admin ${address}`, 'Could not create'))) return;
    setMessage(invitation(`${ADDRESS}/_/`, address, password));
    setEmail('');
  }

  if (!editable) return <Text size="sm">Only owners can create admins.</Text>;
  return (
    <Stack gap="sm">
      <Text size="sm">
        Each admin signs in to the dashboard with their own email address and password.
      </Text>
      <form onSubmit={submit}>
        <Group gap="sm" align="flex-end">
          <TextInput
            size="xs"
            w={240}
            label="Email"
            type="email"
            value={email}
            onChange={(event) => setEmail(event.currentTarget.value)}
            autoComplete="off"
            required
          />
          <Select
            size="xs"
            w={320}
            label="Role"
            data={OPERATOR_ROLES.map((one) => ({ value: one, label: OPERATOR_ROLE_TEXTS[one] }))}
            value={role}
            onChange={(to) => setRole((to ?? 'owner') as OperatorRole)}
            allowDeselect={false}
          />
          <Button size="xs" type="submit">
            Invite
          </Button>
        </Group>
      </form>
      {message && (
        <>
          <Text size="sm">Send this to your colleague. The password will not be shown again.</Text>
          <Code text={message} label="Invitation" />
        </>
      )}
    </Stack>
  );
}
