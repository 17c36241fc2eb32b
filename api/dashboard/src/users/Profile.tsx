import { Button, Group, Stack, Switch, Text, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { useDraft } from '../api/drafts';
import { isObject, type JsonObject, parse, stringify } from '../api/json';
import type { OperatorRole } from '../api/rights';
import { DraftNotice } from '../ui/DraftNotice';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { done } from '../ui/notify';
import { Roles } from './Roles';
import { changeUser, metadataChange, nameOf, roleChange, type User } from './users';

function object(text: string, name: string): JsonObject {
  const value = parse(text.trim() || '{}');
  if (!isObject(value)) throw new Error(`${name} must be a JSON object, such as {"plan":"free"}`);
  return value;
}

/** What the fields show; metadata as text. */
interface ProfileFields {
  email: string;
  role: string;
  operator: OperatorRole;
  confirmed: boolean;
  own: string;
  app: string;
}

interface ProfileDraft {
  /** What the edit began with: what has changed elsewhere since then stays. */
  base: ProfileFields;
  typed: ProfileFields;
}

const fieldsOf = (user: User): ProfileFields => ({
  email: user.email,
  role: user.role,
  operator: user.operator_role ?? 'owner',
  confirmed: user.email_confirmed_at !== undefined,
  own: stringify(user.user_metadata, 2),
  app: stringify(user.app_metadata, 2),
});

/** What turns the fields from `base` into those that were typed. */
function changeOf({ base, typed }: ProfileDraft): JsonObject {
  const change = (name: string, from: string, to: string) =>
    metadataChange(object(from, name), object(to, name));
  const own = change('The profile', base.own, typed.own);
  const app = change('The metadata', base.app, typed.app);
  const { role, operator: operator_role } = base;
  return {
    ...(typed.email.trim() === base.email ? {} : { email: typed.email.trim() }),
    ...roleChange({ role, operator_role }, typed.role, typed.operator),
    ...(typed.confirmed === base.confirmed ? {} : { email_confirm: typed.confirmed }),
    ...(Object.keys(own).length > 0 ? { user_metadata: own } : {}),
    ...(Object.keys(app).length > 0 ? { app_metadata: app } : {}),
  };
}

/** Address, role and metadata. Only what was changed is sent. */
export function Profile({ user, editable }: { user: User; editable: boolean }) {
  const client = useQueryClient();
  const draft = useDraft<ProfileDraft | null>(`user/${user.id}/profile`, null);
  const [error, setError] = useState<unknown>(null);
  const present = fieldsOf(user);
  const { base, typed } = (editable && draft.value) || { base: present, typed: present };
  const { email, role, operator, confirmed, own, app } = typed;
  const set = (to: Partial<ProfileFields>) => draft.change({ base, typed: { ...typed, ...to } });

  async function save() {
    setError(null);
    try {
      const change = changeOf({ base, typed });
      if (Object.keys(change).length > 0) await changeUser(user.id, change);
      done(`Saved ${nameOf(user)}`);
      await client.invalidateQueries({ queryKey: ['users'] });
      draft.settle(draft.value, (newer) => newer && { ...newer, base: typed });
    } catch (failure) {
      setError(failure);
    }
  }

  return (
    <Stack>
      <DraftNotice draft={draft} />
      <Text size="sm" c="dimmed">
        <code>{user.id}</code> · created {time(user.created_at)}
      </Text>
      <TextInput
        label="Email"
        type="email"
        value={email}
        onChange={(event) => set({ email: event.currentTarget.value })}
        disabled={!editable}
      />
      <Switch
        label="Email address is confirmed"
        checked={confirmed}
        onChange={(event) => set({ confirmed: event.currentTarget.checked })}
        disabled={!editable}
      />
      <Roles
        description="authenticated, admin, or a custom role used in your policies"
        role={role}
        onRole={(to) => set({ role: to })}
        operator={operator}
        onOperator={(to) => set({ operator: to })}
        editable={editable}
      />
      <Metadata
        label="Profile"
        about="user_metadata: editable by the user"
        value={own}
        onChange={(to) => set({ own: to })}
        editable={editable}
      />
      <Metadata
        label="App metadata"
        about="app_metadata: editable only by operators, so policies can rely on it"
        value={app}
        onChange={(to) => set({ app: to })}
        editable={editable}
      />
      {error !== null && <Failure error={error} title="Could not save" />}
      {editable && (
        <Group>
          <Button onClick={save}>Save</Button>
        </Group>
      )}
    </Stack>
  );
}

function Metadata(props: {
  label: string;
  about: string;
  value: string;
  onChange: (text: string) => void;
  editable: boolean;
}) {
  const { label, about, value, onChange, editable } = props;
  return (
    <div>
      <Text size="sm" fw={500}>
        {label}
      </Text>
      <Text size="xs" c="dimmed" mb={4}>
        {about}
      </Text>
      <JsonEditor
        label={label}
        value={value}
        readOnly={!editable}
        onChange={(text) => text !== value && onChange(text)}
      />
    </div>
  );
}
