import { Autocomplete, Button, Group, Select } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { type Collection, collections } from '../api/queries';
import type { Schemas } from '../api/request';
import { USERS } from '../fields/definition';
import { fieldsOf } from '../fields/read';

type OnDelete = Schemas['OnDelete'];

export const ON_DELETE: { value: OnDelete; label: string }[] = [
  { value: 'restrict', label: 'Restrict' },
  { value: 'cascade', label: 'Cascade' },
  { value: 'set_null', label: 'Set null' },
];

/** Makes a field refer to documents of a collection, or to users. */
export function NewReference(props: {
  collection: Collection;
  /** Returns whether the reference was made. */
  onAdd: (reference: {
    field: string;
    collection: string;
    on_delete: OnDelete;
  }) => Promise<boolean>;
}) {
  const { collection, onAdd } = props;
  const others = useQuery(collections).data ?? [];
  const [field, setField] = useState('');
  const [target, setTarget] = useState<string | null>(null);
  const [action, setAction] = useState<OnDelete>('restrict');
  const taken = collection.references?.map((reference) => reference.field) ?? [];
  const names = fieldsOf(collection).map(({ name }) => name);

  async function submit(event: FormEvent) {
    event.preventDefault();
    if (!target) return;
    if (await onAdd({ field: field.trim(), collection: target, on_delete: action })) setField('');
  }

  return (
    <form onSubmit={submit}>
      <Group align="flex-end" gap="sm">
        <Autocomplete
          size="xs"
          label="Field"
          placeholder="author_id"
          data={names.filter((name) => !taken.includes(name))}
          value={field}
          onChange={setField}
          required
        />
        <Select
          size="xs"
          label="References"
          data={[...others.map(({ name }) => name), { value: USERS, label: 'users' }]}
          value={target}
          onChange={setTarget}
          searchable={others.length > 8}
          required
        />
        <Select
          size="xs"
          w={220}
          label="On delete"
          data={ON_DELETE}
          value={action}
          allowDeselect={false}
          onChange={(value) => value && setAction(value as OnDelete)}
        />
        <Button size="xs" type="submit" disabled={!target || !field.trim()}>
          Add
        </Button>
      </Group>
    </form>
  );
}
