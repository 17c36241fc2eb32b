import { Checkbox, Group, Select, TagsInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { collections } from '../api/queries';
import { buckets } from '../files/files';
import { FIRST_BUCKET, type FieldDefinition, ITEMS, SEVERAL, typeLabel } from './definition';
import { FieldList, type FieldSurroundings } from './FieldList';
import classes from './inputs.module.css';
import { withSeveral } from './write';

interface SettingsProps {
  field: FieldDefinition;
  before: FieldDefinition | undefined;
  around: FieldSurroundings;
  onChange: (field: FieldDefinition) => void;
}

/** What a field of this type cannot do without. */
export function TypeSettings(props: SettingsProps) {
  const { field, before, around, onChange } = props;
  const { type, fields } = field;
  const isGroup = type === 'object' || (type === 'list' && field.itemType === 'object');
  const switches = <Switches {...props} />;
  return (
    <>
      {(type === 'choice' || type === 'list' || type === 'reference' || type === 'file') && (
        <Group gap="sm">
          <TypeTarget {...props} />
          {switches}
        </Group>
      )}
      {['number', 'date', 'user'].includes(type) && switches}
      {isGroup && (
        <div className={classes.group}>
          <FieldList
            fields={fields}
            stored={before?.fields ?? []}
            around={{ ...around, isGroup: true }}
            onChange={(to) => onChange({ ...field, fields: to })}
          />
        </div>
      )}
    </>
  );
}

/** The choices, or what a list, a reference or a file leads to. */
function TypeTarget({ field, around, onChange }: SettingsProps) {
  const common = { size: 'xs' as const, readOnly: !around.editable };
  switch (field.type) {
    case 'choice':
      return (
        <TagsInput
          {...common}
          flex="1 1 220px"
          aria-label={`Choices for ${field.name}`}
          placeholder={field.choices.length > 0 ? '' : 'Type a choice, then press Enter'}
          value={field.choices}
          onChange={(choices) => onChange({ ...field, choices })}
        />
      );
    case 'list':
      return (
        <Select
          {...common}
          aria-label={`Item type of ${field.name}`}
          data={[...ITEMS, ...(field.itemType === 'other' ? (['other'] as const) : [])].map(
            (value) => ({ value, label: `of ${typeLabel(value)}` }),
          )}
          value={field.itemType}
          allowDeselect={false}
          onChange={(to) => to && onChange({ ...field, itemType: to as FieldDefinition['type'] })}
        />
      );
    case 'reference':
      return <CollectionSelect field={field} around={around} onChange={onChange} />;
    default:
      return <BucketSelect field={field} around={around} onChange={onChange} />;
  }
}

function CollectionSelect({ field, around, onChange }: Omit<SettingsProps, 'before'>) {
  const { data = [] } = useQuery(collections);
  const names = data.map(({ name }) => name);
  const own = around.collection;
  return (
    <Select
      size="xs"
      readOnly={!around.editable}
      aria-label={`Collection that ${field.name} references`}
      placeholder="Select a collection"
      data={(own && !names.includes(own) ? [...names, own] : names).map((value) => ({
        value,
        label: `in ${value}`,
      }))}
      value={field.collection || null}
      searchable={names.length > 8}
      allowDeselect={false}
      onChange={(collection) => {
        if (!collection) return;
        const hasNumbers = data.find(({ name }) => name === collection)?.ids === 'integer';
        const property = hasNumbers ? { type: 'integer' } : null;
        onChange({ ...field, collection, property: field.several ? null : property });
      }}
    />
  );
}

function BucketSelect({ field, around, onChange }: Omit<SettingsProps, 'before'>) {
  const { data = [] } = useQuery(buckets);
  const names = data.map(({ id }) => id);
  const offered = [...new Set([...names, FIRST_BUCKET, field.bucket].filter(Boolean))];
  return (
    <Select
      size="xs"
      readOnly={!around.editable}
      aria-label={`Bucket for ${field.name}`}
      placeholder="Select a bucket"
      data={offered.map((value) => ({
        value,
        label: names.includes(value) ? `in bucket ${value}` : `in new bucket ${value}`,
      }))}
      value={field.bucket || null}
      allowDeselect={false}
      onChange={(bucket) => bucket && onChange({ ...field, bucket })}
    />
  );
}

function Switches({ field, around, onChange }: SettingsProps) {
  const common = { size: 'xs' as const, disabled: !around.editable };
  if (field.type === 'number')
    return (
      <Checkbox
        {...common}
        label="Integers only"
        checked={field.whole}
        onChange={(event) => onChange({ ...field, whole: event.currentTarget.checked })}
      />
    );
  if (field.type === 'date')
    return (
      <Checkbox
        {...common}
        label="Include time"
        checked={field.withTime}
        onChange={(event) =>
          onChange({ ...field, withTime: event.currentTarget.checked, initial: undefined })
        }
      />
    );
  if (!SEVERAL.includes(field.type)) return null;
  return (
    <>
      <Checkbox
        {...common}
        label="Allow multiple"
        checked={field.several}
        onChange={(event) => onChange(withSeveral(field, event.currentTarget.checked))}
      />
      {field.type === 'file' && !around.isGroup && (
        <Checkbox
          {...common}
          label="Delete with the document"
          checked={field.deletesFiles}
          onChange={(event) => onChange({ ...field, deletesFiles: event.currentTarget.checked })}
        />
      )}
    </>
  );
}
