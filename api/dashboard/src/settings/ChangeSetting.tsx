import { Checkbox, Text, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { write } from '../api/request';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import type { SettingRow } from './compare';

/** Changes a setting on the nodes that are shown. */
export function ChangeSetting(props: { row: SettingRow; nodes: number[]; onClose: () => void }) {
  const { row, nodes, onClose } = props;
  const { name, common } = row;
  const client = useQueryClient();
  const [value, setValue] = useState(common.value ?? '');
  const [persists, setPersists] = useState(
    [...row.settings.values()].some(({ source }) => source === 'persisted'),
  );
  const lifetime = persists ? 'also after restarts' : 'until the next restart';
  async function save() {
    const query = persists ? '?persist=true' : '';
    try {
      for (const node of nodes) {
        // Without a value it is as at the start again.
        const change = { [name]: value.trim() || null };
        await write('PATCH', `/admin/nodes/${node}/settings${query}`, change);
      }
      done(`Updated ${name}`);
    } finally {
      await client.invalidateQueries({ queryKey: ['node-settings'] });
    }
  }
  return (
    <FormModal
      opened
      onClose={onClose}
      title={`Change ${name}`}
      submit="Change"
      failed="Could not change the setting"
      onSubmit={save}
    >
      <Text size="sm">
        {nodes.length === 1
          ? `Applies to node ${nodes[0]}`
          : `Applies to nodes ${nodes.join(', ')}`}
        , {name === 'log' ? 'for 10 minutes' : lifetime}.
      </Text>
      <TextInput
        label="Value"
        description={`${common.unit ? `In ${common.unit}. ` : ''}Leave empty to restore the ${persists ? 'configured' : 'startup'} value.`}
        value={value}
        onChange={(event) => setValue(event.currentTarget.value)}
        data-autofocus
      />
      {name !== 'log' && (
        <Checkbox
          label="Keep after restart"
          description="Stores the setting in the cluster. It takes precedence over the node's configuration."
          checked={persists}
          onChange={(event) => setPersists(event.currentTarget.checked)}
        />
      )}
    </FormModal>
  );
}
