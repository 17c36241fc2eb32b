import { Checkbox, Group, Stack, Text } from '@mantine/core';
import { useDraft } from '../api/drafts';
import { client } from '../api/queries';
import { shortenType } from '../tables/columnTypes';
import { findReference, formatName, type Relation, type SqlColumn } from '../tables/relations';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import { ForeignKeyInput } from './ForeignKeyInput';
import { type CellText, insertRow, type RowValues, selectRow } from './statements';
import { saveRow, textRows, writeRows } from './store';
import { TypedInput } from './TypedInput';

/** The columns to edit. A new row has no key and no stored values. */
export interface RowEdit {
  key?: RowValues;
  columns: SqlColumn[];
  stored: RowValues;
  /** What was typed into a cell, but could not be saved. */
  unsaved?: RowValues | undefined;
}

export const isComputed = ({ source }: SqlColumn): boolean =>
  source === 'generated' || source === 'identity';

/** Reads the current, complete values of some columns. */
export async function readValues(
  table: Relation,
  key: RowValues,
  columns: SqlColumn[],
  asUser?: string,
): Promise<RowValues> {
  const names = columns.map(({ name }) => name);
  const query = textRows(selectRow(table, key, names), asUser);
  const [row] = await client.fetchQuery({ ...query, staleTime: 0 });
  if (!row) throw new Error('This row no longer exists.');
  return names.map((name, index) => [name, row[index] ?? null]);
}

/** Inserts a row, or edits one or all of its cells. */
export function RowForm(props: { table: Relation; edit: RowEdit; onClose: () => void }) {
  const { table, edit } = props;
  const { key, columns } = edit;
  const only = columns.length === 1 ? columns[0]?.name : undefined;
  const name = JSON.stringify([table.collection, key, only, edit.unsaved]);
  // The draft has only the changed columns, so it never restores an outdated value of another.
  const draft = useDraft<RowValues>(`row/${name}`, edit.unsaved ?? []);
  const stored = new Map(edit.stored);
  const changes = draft.value.filter(
    ([column, value]) => value !== stored.get(column) && columns.some((it) => it.name === column),
  );
  const values = new Map([...stored, ...changes]);

  function change(column: string, value: CellText | undefined) {
    const others = changes.filter(([other]) => other !== column);
    draft.change(value === undefined ? others : [...others, [column, value]]);
  }

  async function save() {
    const before: RowValues = changes.map(([column]) => [column, stored.get(column) ?? null]);
    if (key) return saveRow(table, key, before, changes);
    await writeRows(insertRow(table, changes));
    done('Inserted a row');
  }

  return (
    <FormModal
      opened
      size="lg"
      title={key ? `Edit ${only ?? 'row'}` : `Insert a row into ${formatName(table)}`}
      submit="Save"
      failed="Could not save the row"
      disabled={key !== undefined && changes.length === 0}
      draft={draft}
      onSubmit={save}
      onClose={props.onClose}
    >
      {columns.map((column) => (
        <ColumnValue
          key={column.name}
          table={table}
          column={column}
          isNew={!key}
          value={values.get(column.name)}
          stored={stored.get(column.name)}
          onChange={(value) => change(column.name, value)}
        />
      ))}
    </FormModal>
  );
}

function ColumnValue(props: {
  table: Relation;
  column: SqlColumn;
  isNew: boolean;
  /** Nothing if an insert omits the column. */
  value: CellText | undefined;
  stored: CellText | undefined;
  onChange: (value: CellText | undefined) => void;
}) {
  const { column, value, onChange } = props;
  const { name, type } = column;
  const target = findReference(props.table, name);
  const hasDefault = props.isNew && column.source === 'default';
  const isDefault = hasDefault && value === undefined;
  const fallback = props.stored ?? (type.endsWith('[]') ? '{}' : '');
  const missing = column.not_null ? 'Required' : 'NULL';
  const placeholder = isDefault ? column.expression || 'Generated automatically' : missing;
  const input = { label: name, value: value ?? undefined, placeholder, onChange };
  return (
    <Stack gap={4} role="group" aria-label={`Column ${name}`}>
      <Group gap="sm">
        <Text size="sm" fw={500} flex={1} className="wrap">
          {name} <small className="quiet">{shortenType(type)}</small>
        </Text>
        {hasDefault && (
          <Checkbox
            size="xs"
            label="Default"
            checked={isDefault}
            onChange={() => onChange(isDefault ? fallback : undefined)}
          />
        )}
        {!column.not_null && !isComputed(column) && (
          <Checkbox
            size="xs"
            label="NULL"
            checked={value == null && !isDefault}
            onChange={(event) => onChange(event.currentTarget.checked ? null : fallback)}
          />
        )}
      </Group>
      {isComputed(column) ? (
        <Text size="sm" c="dimmed" className="wrap">
          {props.isNew ? 'Generated automatically' : (value ?? 'NULL')}
        </Text>
      ) : target ? (
        <ForeignKeyInput {...input} target={target} />
      ) : (
        <TypedInput {...input} type={type} />
      )}
    </Stack>
  );
}
