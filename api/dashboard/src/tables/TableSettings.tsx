import { Button, Group, Stack, Title } from '@mantine/core';
import { useNavigate } from '@tanstack/react-router';
import { useState } from 'react';
import { quoteName, quoteQualified } from '../sql/text';
import { NameInput } from './inputs';
import type { SqlTable } from './relations';
import { useSchemaChange } from './SchemaChange';
import { useOpenTable } from './useOpenTable';

/** Renames or drops a table. */
export function TableSettings({ table }: { table: SqlTable }) {
  const [name, setName] = useState(table.name);
  const [dialog, propose] = useSchemaChange();
  const navigate = useNavigate();
  const openTable = useOpenTable();
  const kind = table.outline?.is_materialized_view ? 'materialized view' : 'table';
  const rename = () =>
    propose({
      title: `Rename ${table.name} to ${name}`,
      submit: 'Rename',
      danger: 'Apps and function bodies that use the old name stop working.',
      sql: `alter ${kind} ${quoteQualified(table)} rename to ${quoteName(name)};`,
      onApplied: () => openTable({ schema: table.schema, name }),
    });
  const drop = () =>
    propose({
      title: `Drop ${kind} ${table.name}`,
      submit: 'Drop',
      danger: 'All of its rows, indexes and policies are deleted.',
      sql: `drop ${kind} ${quoteQualified(table)};`,
      onApplied: () => navigate({ to: '/collections' }),
    });
  return (
    <Stack className="card" p="md" gap="sm" maw={560}>
      <Title order={2}>Rename or drop this {kind}</Title>
      <Group align="flex-end" gap="xs">
        <NameInput value={name} onChange={setName} />
        <Button variant="default" disabled={!name || name === table.name} onClick={rename}>
          Rename
        </Button>
        <Button color="red.9" onClick={drop}>
          Drop
        </Button>
      </Group>
      {dialog}
    </Stack>
  );
}
