import { MultiSelect, NativeSelect, SimpleGrid, Stack, Table } from '@mantine/core';
import { useState } from 'react';
import { listNames, quoteName, quoteQualified } from '../sql/text';
import { AddButton } from '../ui/AddButton';
import { Empty } from '../ui/Empty';
import { ListTable, RowActions } from '../ui/ListTable';
import { formatName, listTargets, type SqlTable, useDefinitions } from './relations';
import { SchemaChange, useSchemaChange, useSchemaForm } from './SchemaChange';
import { alterTable, KEY_ACTIONS, renderReference } from './statements';

const NEW_KEY = {
  columns: [] as string[],
  target: '',
  referenced: [] as string[],
  onDelete: 'no action',
};

export function TableForeignKeys({ table, editable }: { table: SqlTable; editable: boolean }) {
  const [isAdding, setAdding] = useState(false);
  const [dialog, propose] = useSchemaChange();
  const keys = table.outline?.references ?? [];
  const drop = (name: string) =>
    propose({
      title: `Drop foreign key ${name}`,
      submit: 'Drop',
      danger: 'Its values are no longer checked, and requests cannot embed rows through it.',
      sql: alterTable(table, `drop constraint ${quoteName(name)}`),
    });
  return (
    <Stack>
      {editable && <AddButton onClick={() => setAdding(true)}>New foreign key</AddButton>}
      {keys.length === 0 && (
        <Empty title="No foreign keys">
          A foreign key links each row to a row of another table.
        </Empty>
      )}
      <ListTable headers={['Name', 'Columns', 'References', 'On delete', 'On update', '']}>
        {keys.map((key) => (
          <Table.Tr key={key.name}>
            <Table.Td>{key.name}</Table.Td>
            <Table.Td>{key.columns.join(', ')}</Table.Td>
            <Table.Td>
              {formatName({ schema: key.referenced_schema, name: key.referenced_table })} (
              {key.referenced_columns.join(', ')})
            </Table.Td>
            <Table.Td>{key.on_delete}</Table.Td>
            <Table.Td>{key.on_update}</Table.Td>
            <RowActions name={key.name} editable={editable} onDrop={() => drop(key.name)} />
          </Table.Tr>
        ))}
      </ListTable>
      {isAdding && <ForeignKeyForm table={table} onClose={() => setAdding(false)} />}
      {dialog}
    </Stack>
  );
}

function ForeignKeyForm({ table, onClose }: { table: SqlTable; onClose: () => void }) {
  const { draft, value, update } = useSchemaForm(`${table.collection}/foreign-key`, NEW_KEY);
  const { columns, referenced, onDelete } = value;
  const targets = new Map(listTargets(useDefinitions()).map((it) => [quoteQualified(it), it]));
  const target = targets.get(value.target);
  const action =
    target &&
    columns.length > 0 &&
    columns.length === referenced.length &&
    `add foreign key (${listNames(columns)}) ${renderReference(target, referenced, onDelete)}`;
  return (
    <SchemaChange
      title="New foreign key"
      submit="Save"
      summary={`Add foreign key to ${table.name}`}
      sql={alterTable(table, action)}
      draft={draft}
      onClose={onClose}
    >
      <SimpleGrid cols={{ base: 1, sm: 2 }}>
        <MultiSelect
          label="Columns"
          searchable
          data={table.columns.map(({ name }) => name)}
          value={columns}
          onChange={(to) => update({ columns: to })}
        />
        <NativeSelect
          label="Referenced table"
          data={[
            { value: '', label: 'Choose a table' },
            ...[...targets].map(([quoted, it]) => ({ value: quoted, label: formatName(it) })),
          ]}
          value={value.target}
          onChange={({ currentTarget: { value: to } }) =>
            update({ target: to, referenced: targets.get(to)?.primary_key ?? [] })
          }
        />
        <MultiSelect
          label="Referenced columns"
          searchable
          data={target?.columns.map(({ name }) => name) ?? []}
          value={referenced}
          onChange={(to) => update({ referenced: to })}
        />
        <NativeSelect
          label="On delete"
          data={KEY_ACTIONS}
          value={onDelete}
          onChange={(event) => update({ onDelete: event.currentTarget.value })}
        />
      </SimpleGrid>
    </SchemaChange>
  );
}
