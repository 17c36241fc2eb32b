import { Stack, Switch, Title } from '@mantine/core';
import { quoteQualified } from '../sql/text';
import type { SqlTable } from './relations';
import { useSchemaChange } from './SchemaChange';

/** Adds a table to the publication of realtime. */
export function TableRealtime({ table }: { table: SqlTable }) {
  const [dialog, propose] = useSchemaChange();
  const isOn = table.outline?.is_published === true;
  const label = isOn ? 'Disable realtime' : 'Enable realtime';
  const toggle = () =>
    propose({
      title: `${label} for ${table.name}`,
      submit: label,
      sql: `alter publication supabase_realtime ${isOn ? 'drop' : 'add'} table ${quoteQualified(table)};`,
    });
  return (
    <Stack className="card" p="md" gap="sm" maw={560}>
      <Title order={2}>Realtime</Title>
      <Switch
        label="Publish changes"
        description="Subscribers receive the changes of the rows that they can read"
        checked={isOn}
        onChange={toggle}
      />
      {dialog}
    </Stack>
  );
}
