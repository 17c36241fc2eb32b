import { Checkbox, MultiSelect, Stack, Table, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { type Index, stats } from '../api/queries';
import { IndexState } from '../collections/Indexes';
import { contentOf } from '../collections/indexKinds';
import { listNames, quoteName, quoteQualified } from '../sql/text';
import { AddButton } from '../ui/AddButton';
import { bytes, count } from '../ui/format';
import { ListTable, RowActions } from '../ui/ListTable';
import { ExpressionInput, NameInput } from './inputs';
import type { SqlTable } from './relations';
import { SchemaChange, useSchemaChange, useSchemaForm } from './SchemaChange';
import { alterTable, createIndex, type IndexInput } from './statements';

const NEW_INDEX: IndexInput = { name: '', keys: [], isUnique: false, condition: '' };

/** The indexes that SQL defines, followed by the table's other indexes. */
export function TableIndexes({ table, editable }: { table: SqlTable; editable: boolean }) {
  const built = useQuery(stats(table.collection)).data?.indexes ?? [];
  const [isAdding, setAdding] = useState(false);
  const [dialog, propose] = useSchemaChange();
  const defined = table.outline?.indexes ?? [];
  const others = built.filter(({ name }) => defined.every((it) => it.native_name !== name));
  const drop = (name: string, isConstraint: boolean) =>
    propose({
      title: `Drop index ${name}`,
      submit: 'Drop',
      danger: 'Queries that use it read more rows, and it no longer prevents any duplicates.',
      sql: isConstraint
        ? alterTable(table, `drop constraint ${quoteName(name)}`)
        : `drop index ${quoteQualified({ schema: table.schema, name })};`,
    });
  return (
    <Stack>
      {editable && <AddButton onClick={() => setAdding(true)}>New index</AddButton>}
      <ListTable
        headers={['Name', 'Definition', 'State', 'Size', 'Uses on this node', '']}
        minWidth={800}
      >
        {defined.map(({ name, native_name, source, is_constraint }) => (
          <Table.Tr key={name}>
            <Table.Td>{name}</Table.Td>
            <Table.Td>
              <code>{source}</code>
            </Table.Td>
            <UsageCells index={built.find((it) => it.name === native_name)} />
            <RowActions name={name} editable={editable} onDrop={() => drop(name, is_constraint)} />
          </Table.Tr>
        ))}
        {others.map((index) => (
          <Table.Tr key={index.name}>
            <Table.Td>{index.name}</Table.Td>
            <Table.Td>
              {index.reference ? 'For the foreign key on' : 'On'} {contentOf(index)}
            </Table.Td>
            <UsageCells index={index} />
            <Table.Td />
          </Table.Tr>
        ))}
      </ListTable>
      <Text size="sm" c="dimmed">
        The primary key {table.primary_key.length > 0 && `(${listNames(table.primary_key)}) `}and
        foreign keys are indexed automatically.
      </Text>
      {isAdding && <IndexForm table={table} onClose={() => setAdding(false)} />}
      {dialog}
    </Stack>
  );
}

function UsageCells({ index }: { index: Index | undefined }) {
  return (
    <>
      <Table.Td>{index ? <IndexState index={index} /> : '–'}</Table.Td>
      <Table.Td style={{ whiteSpace: 'nowrap' }}>{bytes(index?.bytes)}</Table.Td>
      <Table.Td>{index ? count(index.uses) : '–'}</Table.Td>
    </>
  );
}

function IndexForm({ table, onClose }: { table: SqlTable; onClose: () => void }) {
  const { draft, value, update } = useSchemaForm(`${table.collection}/index`, NEW_INDEX);
  const { keys } = value;
  const toKey = (column: string) =>
    keys.find((key) => key.column === column) ?? { column, isDescending: false };
  return (
    <SchemaChange
      title="New index"
      submit="Create index"
      summary={`Create index on ${table.name}`}
      sql={createIndex(table, value)}
      draft={draft}
      onClose={onClose}
    >
      <NameInput placeholder="Optional" value={value.name} onChange={(name) => update({ name })} />
      <MultiSelect
        label="Columns"
        description="Choose the columns that queries compare with = first, then those that they sort by"
        searchable
        data={table.columns.map(({ name }) => name)}
        value={keys.map(({ column }) => column)}
        onChange={(columns) => update({ keys: columns.map(toKey) })}
      />
      {keys.map(({ column, isDescending }, at) => (
        <Checkbox
          key={column}
          label={`${column} descending`}
          checked={isDescending}
          onChange={() => update({ keys: keys.with(at, { column, isDescending: !isDescending }) })}
        />
      ))}
      <Checkbox
        label="Unique"
        checked={value.isUnique}
        onChange={(event) => update({ isUnique: event.currentTarget.checked })}
      />
      <ExpressionInput
        label="Condition"
        description="An optional SQL expression for a partial index, such as deleted_at is null"
        value={value.condition}
        onChange={(condition) => update({ condition })}
      />
    </SchemaChange>
  );
}
