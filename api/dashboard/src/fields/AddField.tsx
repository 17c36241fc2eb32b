import { Button, Group, Select, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { Json } from '../api/json';

/** With what a field of each type begins. */
const BEGINNINGS: Record<string, Json> = { Text: '', Number: 0, Boolean: false, Group: {} };

/** Adds a field that no schema names. */
export function AddField(props: { taken: string[]; onAdd: (name: string, value: Json) => void }) {
  const [name, setName] = useState('');
  const [type, setType] = useState('Text');
  const wanted = name.trim();
  const isTaken = props.taken.includes(wanted) || wanted === 'id' || wanted.startsWith('_');

  function add() {
    if (!wanted || isTaken) return;
    props.onAdd(wanted, BEGINNINGS[type] ?? '');
    setName('');
  }

  return (
    <Group gap={6} wrap="nowrap" align="flex-start">
      <TextInput
        size="xs"
        flex={1}
        aria-label="New field name"
        placeholder="New field"
        value={name}
        error={isTaken && wanted !== '' ? 'This name is already in use' : undefined}
        onChange={(event) => setName(event.currentTarget.value)}
        onKeyDown={(event) => {
          if (event.key !== 'Enter') return;
          event.preventDefault();
          add();
        }}
      />
      <Select
        size="xs"
        w={110}
        aria-label="New field type"
        data={Object.keys(BEGINNINGS)}
        value={type}
        allowDeselect={false}
        onChange={(to) => setType(to ?? 'Text')}
      />
      <Button size="xs" variant="default" disabled={!wanted || isTaken} onClick={add}>
        Add
      </Button>
    </Group>
  );
}
