import { Autocomplete, Checkbox, NativeSelect, TextInput } from '@mantine/core';
import { quoteQualified } from '../sql/text';
import classes from './ColumnFields.module.css';
import { COMMON_TYPES, isIntegerType, SIZE_EXAMPLES, splitType } from './columnTypes';
import { NameInput } from './inputs';
import { formatName, listTargets, useDefinitions } from './relations';
import { type ColumnInput, KEY_ACTIONS } from './statements';

const DEFAULT_EXPRESSIONS = new Map([
  ['uuid', ['gen_random_uuid()', 'auth.uid()']],
  ['timestamptz', ['now()']],
  ['timestamp', ['now()']],
  ['date', ['current_date']],
]);

interface ColumnFieldsProps {
  column: ColumnInput;
  mode: 'new table' | 'add' | 'alter';
  onChange: (change: Partial<ColumnInput>) => void;
}

/** The definition of one column. */
export function ColumnFields(props: ColumnFieldsProps) {
  const { column, mode, onChange } = props;
  const enums = useDefinitions()?.enums.map(quoteQualified) ?? [];
  const renderFlag = (label: string, flag: 'isPrimary' | 'isNullable' | 'isUnique' | 'isArray') => (
    <Checkbox
      size="xs"
      label={label}
      checked={column[flag]}
      disabled={flag === 'isNullable' && column.isPrimary}
      onChange={({ currentTarget: { checked } }) =>
        onChange({ [flag]: checked, ...(flag === 'isPrimary' && { isNullable: false }) })
      }
    />
  );
  const changeType = (type: Partial<ColumnInput>) => {
    const losesIdentity =
      mode !== 'alter' &&
      column.defaultKind === 'identity' &&
      !isIntegerType(type.base ?? column.base);
    onChange(losesIdentity ? { ...type, defaultKind: 'none' } : type);
  };
  return (
    <div className={mode === 'new table' ? `${classes.fields} ${classes.row}` : classes.fields}>
      <NameInput size="xs" value={column.name} onChange={(name) => onChange({ name })} />
      <div className={classes.cell}>
        <NativeSelect
          size="xs"
          label="Type"
          data={[...new Set([...COMMON_TYPES, ...enums, column.base])]}
          value={column.base}
          onChange={(event) => changeType({ base: event.currentTarget.value, size: '' })}
        />
        {SIZE_EXAMPLES.has(column.base) && (
          <TextInput
            size="xs"
            label="Size"
            placeholder={`e.g. ${SIZE_EXAMPLES.get(column.base)}`}
            value={column.size}
            onChange={(event) =>
              onChange({ size: event.currentTarget.value.replace(/[^\d,]/g, '') })
            }
          />
        )}
      </div>
      <DefaultFields {...props} />
      {mode !== 'alter' && <ReferenceFields {...props} onChange={changeType} />}
      <div className={classes.flags}>
        {mode === 'new table' && renderFlag('Primary key', 'isPrimary')}
        {renderFlag('Nullable', 'isNullable')}
        {mode !== 'alter' && renderFlag('Unique', 'isUnique')}
        {renderFlag('Array', 'isArray')}
      </div>
    </div>
  );
}

/** The labels above the rows of a new table. Each input also has one, for screen readers. */
export function ColumnHeadings() {
  const render = (labels: string[]) => labels.map((label) => <span key={label}>{label}</span>);
  return (
    <div className={`${classes.row} ${classes.headings}`} aria-hidden>
      {render(['Name', 'Type', 'Default', 'References'])}
      <div className={classes.flags}>{render(['Primary', 'Nullable', 'Unique', 'Array'])}</div>
    </div>
  );
}

function DefaultFields({ column, mode, onChange }: ColumnFieldsProps) {
  const { defaultKind: kind, base } = column;
  const isStored = mode === 'alter';
  const isFixed = isStored && (kind === 'identity' || kind === 'generated');
  return (
    <div className={classes.cell}>
      <NativeSelect
        size="xs"
        label="Default"
        disabled={isFixed}
        data={[
          { value: 'none', label: 'None' },
          { value: 'value', label: 'Value' },
          { value: 'expression', label: 'SQL expression' },
          { value: 'identity', label: 'Identity', disabled: isStored || !isIntegerType(base) },
          { value: 'generated', label: 'Generated', disabled: isStored },
        ]}
        value={kind}
        onChange={(event) => onChange({ defaultKind: event.currentTarget.value as typeof kind })}
      />
      {kind !== 'none' && kind !== 'identity' && (
        <Autocomplete
          size="xs"
          label={kind === 'value' ? 'Value' : 'SQL expression'}
          disabled={isFixed}
          data={(kind === 'expression' && DEFAULT_EXPRESSIONS.get(base)) || []}
          value={column.defaultText}
          onChange={(defaultText) => onChange({ defaultText })}
        />
      )}
    </div>
  );
}

function ReferenceFields({ column, onChange }: ColumnFieldsProps) {
  const targets = listTargets(useDefinitions()).filter((it) => it.primary_key.length === 1);
  function choose(quoted: string) {
    const table = targets.find((it) => quoteQualified(it) === quoted);
    const key = table?.columns.find(({ name }) => name === table.primary_key[0]);
    if (!table || !key) return onChange({ target: null });
    const target = { schema: table.schema, name: table.name, column: key.name };
    onChange({ target, ...splitType(key.type) });
  }
  return (
    <div className={classes.cell}>
      <NativeSelect
        size="xs"
        label="References"
        data={[
          { value: '', label: 'No table' },
          ...targets.map((it) => ({ value: quoteQualified(it), label: formatName(it) })),
        ]}
        value={column.target ? quoteQualified(column.target) : ''}
        onChange={(event) => choose(event.currentTarget.value)}
      />
      {column.target && (
        <NativeSelect
          size="xs"
          label="On delete"
          title="On delete"
          data={KEY_ACTIONS}
          value={column.onDelete}
          onChange={(event) => onChange({ onDelete: event.currentTarget.value })}
        />
      )}
    </div>
  );
}
