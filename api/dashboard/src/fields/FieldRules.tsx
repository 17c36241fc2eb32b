import { Checkbox, NumberInput, Select, Stack, Text, TextInput } from '@mantine/core';
import { type FieldDefinition, hiddenRules, type OnDelete, targetOf, UNIQUE } from './definition';
import { FieldInput } from './FieldInput';
import type { FieldSurroundings } from './FieldList';
import classes from './inputs.module.css';
import { shownDefault, storedDefault } from './values';

const ON_DELETE: Record<OnDelete, string> = {
  restrict: 'Restrict: block the deletion',
  cascade: 'Cascade: delete this document too',
  set_null: 'Set null: clear this field',
};

interface RulesProps {
  field: FieldDefinition;
  around: FieldSurroundings;
  onChange: (field: FieldDefinition) => void;
}

/** Rules that a field can do without. */
export function FieldRules({ field, around, onChange }: RulesProps) {
  const { type, several, lowest, highest } = field;
  const { editable, isGroup } = around;
  const common = { size: 'xs' as const, className: classes.field, readOnly: !editable };
  const hidden = hiddenRules(field);
  const bound = (value: number | string) => (value === '' ? undefined : Number(value));
  const isText = type === 'text';
  return (
    <Stack gap="xs" className={classes.group}>
      <TextInput
        {...common}
        label="Help text"
        placeholder="Shown below the field name in forms"
        value={field.description}
        onChange={(event) => onChange({ ...field, description: event.currentTarget.value })}
      />
      {(isText || type === 'number') && (
        <>
          <NumberInput
            {...common}
            label={isText ? 'Minimum length' : 'Minimum'}
            min={isText ? 0 : undefined}
            value={lowest ?? ''}
            onChange={(value) => onChange({ ...field, lowest: bound(value) })}
          />
          <NumberInput
            {...common}
            label={isText ? 'Maximum length' : 'Maximum'}
            min={isText ? 0 : undefined}
            value={highest ?? ''}
            onChange={(value) => onChange({ ...field, highest: bound(value) })}
          />
        </>
      )}
      {!isGroup && <DefaultInput field={field} around={around} onChange={onChange} />}
      {targetOf(field) && (
        <Select
          {...common}
          label={
            type === 'user' ? 'When the user is deleted' : 'When the referenced document is deleted'
          }
          data={Object.entries(ON_DELETE).map(([value, label]) => ({ value, label }))}
          value={field.onDelete}
          allowDeselect={false}
          onChange={(to) => to && onChange({ ...field, onDelete: to as OnDelete })}
        />
      )}
      {!isGroup && !several && UNIQUE.includes(type) && (
        <Checkbox
          size="xs"
          label="Require unique values"
          checked={field.unique}
          disabled={!editable}
          onChange={(event) => onChange({ ...field, unique: event.currentTarget.checked })}
        />
      )}
      {hidden.length > 0 && (
        <Text size="xs" c="dimmed">
          Additional rules in the JSON Schema are preserved: {hidden.join(', ')}
        </Text>
      )}
    </Stack>
  );
}

/** What a new document gets if nobody fills the field in. */
function DefaultInput({ field, around, onChange }: RulesProps) {
  const { type, initial, several } = field;
  const variable = type === 'user' ? '$auth.uid' : '$now';
  if (several || ['list', 'object', 'file', 'reference', 'other'].includes(type)) return null;
  if (type === 'user' || (type === 'date' && field.withTime))
    return (
      <Checkbox
        size="xs"
        label={
          type === 'user'
            ? 'Default to the user who creates the document'
            : 'Default to the creation time'
        }
        checked={initial === variable}
        disabled={!around.editable}
        onChange={(event) =>
          onChange({ ...field, initial: event.currentTarget.checked ? variable : undefined })
        }
      />
    );
  const shown = { ...field, name: 'Default', description: '', required: false, initial: undefined };
  return (
    <FieldInput
      field={{ ...shown, nullable: false, property: {} }}
      value={shownDefault(initial)}
      collection={around.collection}
      readOnly={!around.editable}
      onChange={(value) => onChange({ ...field, initial: storedDefault(value) })}
    />
  );
}
