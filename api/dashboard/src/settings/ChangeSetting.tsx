import { Text, TextInput } from '@mantine/core';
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
  async function save() {
    try {
      for (const node of nodes) {
        // Without a value it is as at the start again.
        await write('PATCH', `/admin/nodes/${node}/settings`, { [name]: value.trim() || null });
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
        , {name === 'log' ? 'for 10 minutes' : 'until the next restart'}.
      </Text>
      <TextInput
        label="Value"
        description={`${common.unit ? `In ${common.unit}. ` : ''}Leave empty to restore the startup value.`}
        value={value}
        onChange={(event) => setValue(event.currentTarget.value)}
        data-autofocus
      />
    </FormModal>
  );
}
