// biome-ignore-all lint/suspicious/noArrayIndexKey: columns have no identity while they are edited
import { Checkbox, CloseButton, Group, Stack } from '@mantine/core';
import { AddButton } from '../ui/AddButton';
import { ColumnFields, ColumnHeadings } from './ColumnFields';
import { QualifiedNameInput } from './inputs';
import { SchemaChange, useSchemaForm } from './SchemaChange';
import { createTable, NEW_COLUMN, type TableInput } from './statements';
import { useOpenTable } from './useOpenTable';

const REQUIRED = { ...NEW_COLUMN, isNullable: false };
const NEW_TABLE: TableInput = {
  schema: 'public',
  name: '',
  hasRowSecurity: true,
  isGranted: true,
  columns: [
    { ...REQUIRED, name: 'id', base: 'bigint', isPrimary: true, defaultKind: 'identity' },
    {
      ...REQUIRED,
      name: 'created_at',
      base: 'timestamptz',
      defaultKind: 'expression',
      defaultText: 'now()',
    },
  ],
};

export default function NewTable({ onClose }: { onClose: () => void }) {
  const { draft, value: table, update } = useSchemaForm('table', NEW_TABLE);
  const { columns } = table;
  const openTable = useOpenTable();
  const isOpen = table.isGranted && !table.hasRowSecurity;
  return (
    <SchemaChange
      title="New table"
      submit="Create table"
      summary={`Create table ${table.name}`}
      sql={createTable(table)}
      danger={isOpen ? 'Without RLS, anyone can read and change every row.' : undefined}
      width={1140}
      draft={draft}
      onApplied={() => openTable(table)}
      onClose={onClose}
    >
      <QualifiedNameInput value={table} onChange={update} />
      <Group align="flex-start">
        <Checkbox
          label="Enable row-level security (RLS)"
          description="Apps access only the rows that a policy allows"
          checked={table.hasRowSecurity}
          onChange={(event) => update({ hasRowSecurity: event.currentTarget.checked })}
        />
        <Checkbox
          label="Allow access through the API"
          description="Grants the table to anon and authenticated"
          checked={table.isGranted}
          onChange={(event) => update({ isGranted: event.currentTarget.checked })}
        />
      </Group>
      <Stack gap={6}>
        <ColumnHeadings />
        {columns.map((column, index) => (
          <Group
            key={index}
            role="group"
            aria-label={`Column ${index + 1}`}
            mb={{ base: 'md', md: 0 }}
            gap={4}
            align="flex-start"
            wrap="nowrap"
          >
            <ColumnFields
              mode="new table"
              column={column}
              onChange={(to) => update({ columns: columns.with(index, { ...column, ...to }) })}
            />
            <CloseButton
              aria-label={`Remove column ${index + 1}`}
              onClick={() => update({ columns: columns.toSpliced(index, 1) })}
            />
          </Group>
        ))}
        <AddButton variant="default" onClick={() => update({ columns: [...columns, NEW_COLUMN] })}>
          Add column
        </AddButton>
      </Stack>
    </SchemaChange>
  );
}
