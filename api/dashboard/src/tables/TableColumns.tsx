import { Badge, Group, Stack, Table } from '@mantine/core';
import { useState } from 'react';
import { quoteName } from '../sql/text';
import { AddButton } from '../ui/AddButton';
import { ListTable, RowActions } from '../ui/ListTable';
import { ColumnFields } from './ColumnFields';
import { shortenType } from './columnTypes';
import { ExpressionInput, NameInput } from './inputs';
import { findReference, formatName, type SqlTable } from './relations';
import { SchemaChange, useSchemaChange, useSchemaForm } from './SchemaChange';
import {
  addColumn,
  alterColumn,
  alterTable,
  type ColumnInput,
  enclose,
  NEW_COLUMN,
  toColumnInput,
} from './statements';

/** The columns and checks of a table. */
export function TableColumns({ table, editable }: { table: SqlTable; editable: boolean }) {
  const [form, setForm] = useState<ColumnInput | 'check'>();
  const [dialog, propose] = useSchemaChange();
  const close = () => setForm(undefined);
  const drop = (kind: 'column' | 'constraint', name: string, danger: string) => {
    const sql = alterTable(table, `drop ${kind} ${quoteName(name)}`);
    propose({ title: `Drop ${kind} ${name}`, submit: 'Drop', sql, danger });
  };
  return (
    <Stack>
      {editable && (
        <Group gap="xs">
          <AddButton onClick={() => setForm(NEW_COLUMN)}>New column</AddButton>
          <AddButton variant="default" onClick={() => setForm('check')}>
            New check
          </AddButton>
        </Group>
      )}
      <ListTable headers={['Column', 'Type', 'Nullable', 'Default', 'References', '']}>
        {table.columns.map((column) => {
          const input = toColumnInput(column);
          const { name, defaultKind } = input;
          const target = findReference(table, name);
          return (
            <Table.Tr key={name}>
              <Table.Td>
                {name}{' '}
                {table.primary_key.includes(name) && (
                  <Badge size="sm" variant="default" tt="none">
                    primary key
                  </Badge>
                )}
              </Table.Td>
              <Table.Td>{shortenType(column.type)}</Table.Td>
              <Table.Td>{column.not_null ? 'No' : 'Yes'}</Table.Td>
              <Table.Td>
                {defaultKind === 'identity' && 'identity'}
                {defaultKind === 'generated' && 'generated as '}
                <code>{input.defaultText}</code>
              </Table.Td>
              <Table.Td>{target && `${formatName(target)}.${target.column}`}</Table.Td>
              <RowActions
                name={name}
                editable={editable}
                onEdit={() => setForm(input)}
                onDrop={() => drop('column', name, 'Every row loses its value in this column.')}
              />
            </Table.Tr>
          );
        })}
      </ListTable>
      <ListTable headers={['Check', 'Condition', '']}>
        {table.checks.map(({ name, expression }) => (
          <Table.Tr key={`${name} ${expression}`}>
            <Table.Td>{name}</Table.Td>
            <Table.Td>
              <code>{expression}</code>
            </Table.Td>
            <RowActions
              name={name}
              editable={editable}
              onDrop={() => drop('constraint', name, 'Rows no longer have to meet this condition.')}
            />
          </Table.Tr>
        ))}
      </ListTable>
      {form === 'check' && <CheckForm table={table} onClose={close} />}
      {typeof form === 'object' && <ColumnForm table={table} initial={form} onClose={close} />}
      {dialog}
    </Stack>
  );
}

function ColumnForm(props: { table: SqlTable; initial: ColumnInput; onClose: () => void }) {
  const { table, initial } = props;
  const { draft, value, update } = useSchemaForm(`${table.collection}/column`, initial);
  const isNew = initial === NEW_COLUMN;
  const isRetyped =
    !isNew && (['base', 'size', 'isArray'] as const).some((part) => value[part] !== initial[part]);
  return (
    <SchemaChange
      title={isNew ? 'New column' : `Edit column ${initial.name}`}
      submit="Save"
      summary={`${isNew ? 'Add' : 'Alter'} column ${table.name}.${value.name}`}
      sql={isNew ? addColumn(table, value) : alterColumn(table, initial, value)}
      danger={
        isRetyped
          ? 'Existing values are converted, and the table can be unavailable to apps meanwhile. Keep this page open until that is finished.'
          : undefined
      }
      draft={draft}
      onClose={props.onClose}
    >
      <ColumnFields mode={isNew ? 'add' : 'alter'} column={value} onChange={update} />
    </SchemaChange>
  );
}

function CheckForm({ table, onClose }: { table: SqlTable; onClose: () => void }) {
  const initial = { name: '', condition: '' };
  const { draft, value, update } = useSchemaForm(`${table.collection}/check`, initial);
  const head = value.name ? `add constraint ${quoteName(value.name)}` : 'add';
  return (
    <SchemaChange
      title="New check"
      submit="Save"
      summary={`Add check to ${table.name}`}
      sql={alterTable(table, value.condition.trim() && `${head} check ${enclose(value.condition)}`)}
      draft={draft}
      onClose={onClose}
    >
      <NameInput placeholder="Optional" value={value.name} onChange={(name) => update({ name })} />
      <ExpressionInput
        label="Condition"
        description="A SQL expression that every row must meet, such as price > 0"
        value={value.condition}
        onChange={(condition) => update({ condition })}
      />
    </SchemaChange>
  );
}
