import { Autocomplete, Checkbox, Group, NativeSelect, Stack, TextInput } from '@mantine/core';
import { quoteQualified } from '../sql/text';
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
    <Stack gap="xs" flex={1} miw={0}>
      <Group gap="xs" align="flex-start">
        <Group flex="1 1 115px" maw={260}>
          <NameInput size="xs" value={column.name} onChange={(name) => onChange({ name })} />
        </Group>
        <NativeSelect
          size="xs"
          flex="1 1 115px"
          maw={260}
          label="Type"
          data={[...new Set([...COMMON_TYPES, ...enums, column.base])]}
          value={column.base}
          onChange={(event) => changeType({ base: event.currentTarget.value, size: '' })}
        />
        {SIZE_EXAMPLES.has(column.base) && (
          <TextInput
            size="xs"
            w={80}
            label="Size"
            placeholder={`e.g. ${SIZE_EXAMPLES.get(column.base)}`}
            value={column.size}
            onChange={(event) =>
              onChange({ size: event.currentTarget.value.replace(/[^\d,]/g, '') })
            }
          />
        )}
        <DefaultFields {...props} />
        {mode !== 'alter' && <ReferenceFields {...props} onChange={changeType} />}
      </Group>
      <Group gap="md" style={{ rowGap: 8 }}>
        {mode === 'new table' && renderFlag('Primary key', 'isPrimary')}
        {renderFlag('Nullable', 'isNullable')}
        {mode !== 'alter' && renderFlag('Unique', 'isUnique')}
        {renderFlag('Array', 'isArray')}
      </Group>
    </Stack>
  );
}

function DefaultFields({ column, mode, onChange }: ColumnFieldsProps) {
  const { defaultKind: kind, base } = column;
  const isStored = mode === 'alter';
  const isFixed = isStored && (kind === 'identity' || kind === 'generated');
  return (
    <>
      <NativeSelect
        size="xs"
        flex="1 1 115px"
        maw={260}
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
          flex="1 1 135px"
          label={kind === 'value' ? 'Value' : 'SQL expression'}
          disabled={isFixed}
          data={(kind === 'expression' && DEFAULT_EXPRESSIONS.get(base)) || []}
          value={column.defaultText}
          onChange={(defaultText) => onChange({ defaultText })}
        />
      )}
    </>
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
    <>
      <NativeSelect
        size="xs"
        flex="1 1 115px"
        maw={260}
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
          data={KEY_ACTIONS}
          value={column.onDelete}
          onChange={(event) => onChange({ onDelete: event.currentTarget.value })}
        />
      )}
    </>
  );
}
