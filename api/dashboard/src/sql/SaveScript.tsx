import { Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { FormModal } from '../ui/FormModal';
import { savedScripts } from './saved';

/** Asks for the name under which a script is saved. */
export function SaveScript(props: {
  /** The name of the saved script that is open, if any. */
  current: string | undefined;
  onSave: (name: string) => Promise<void>;
  onClose: () => void;
}) {
  const [typed, setTyped] = useState(props.current ?? '');
  const name = typed.trim();
  const isTaken = useQuery(savedScripts).data?.some((script) => script.name === name) ?? false;
  return (
    <FormModal
      opened
      title="Save query"
      submit={isTaken ? 'Replace' : 'Save'}
      failed="Could not save"
      disabled={name === ''}
      onSubmit={() => props.onSave(name)}
      onClose={props.onClose}
    >
      <TextInput
        label="Name"
        data-autofocus
        autoComplete="off"
        value={typed}
        onChange={(event) => setTyped(event.currentTarget.value)}
      />
      {isTaken && name !== props.current && (
        <Text size="sm" className="warning">
          Another saved query has this name. Saving replaces it.
        </Text>
      )}
      <Text size="sm" c="dimmed">
        All owners and developers can read saved SQL queries, so leave out keys and passwords.
      </Text>
    </FormModal>
  );
}
