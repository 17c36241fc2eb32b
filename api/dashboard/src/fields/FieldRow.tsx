import { ActionIcon, Checkbox, Group, Select, Stack, TextInput } from '@mantine/core';
import { IconAdjustments, IconTrash } from '@tabler/icons-react';
import { FIELD_TYPES, type FieldDefinition, type FieldType, typeLabel } from './definition';
import type { FieldSurroundings } from './FieldList';
import { FieldRules } from './FieldRules';
import { Misfits } from './Misfits';
import { problemOf, typedName } from './problems';
import { TypeSettings } from './TypeSettings';
import { withType } from './write';

/** One field of a collection: name, type and what its type needs; other rules on demand. */
export function FieldRow(props: {
  /** Its place, from 1. */
  number: number;
  field: FieldDefinition;
  all: FieldDefinition[];
  before: FieldDefinition | undefined;
  around: FieldSurroundings;
  isOpened: boolean;
  /** Enter in the name: the next field, not the end of the form. */
  onEnter: () => void;
  onToggle: () => void;
  onChange: (field: FieldDefinition) => void;
  onRemove: () => void;
}) {
  const { number, field, all, before, around, isOpened, onEnter, onToggle, onChange, onRemove } =
    props;
  const { editable, hasDocuments, isGroup, collection, schema } = around;
  const isNamed = field.name !== '';
  const problem = isNamed ? problemOf(field, all) : undefined;
  const types = FIELD_TYPES.filter(
    ({ value }) => !isGroup || !['user', 'reference'].includes(value),
  );
  const isLocked = field.isStored && hasDocuments;
  const called = field.name || `field ${number}`;
  return (
    <Stack className="card" p="xs" gap={8} role="group" aria-label={called}>
      <Group gap="xs" align="flex-start">
        <TextInput
          size="xs"
          flex="1 1 150px"
          variant={isLocked ? 'unstyled' : 'default'}
          aria-label={`Field ${number}`}
          placeholder="Name, e.g. title"
          value={field.name}
          error={problem?.name}
          readOnly={!editable || isLocked}
          title={isLocked ? 'Existing documents store values under this name' : undefined}
          onChange={(event) => onChange({ ...field, name: typedName(event.currentTarget.value) })}
          onKeyDown={(event) => {
            if (event.key !== 'Enter') return;
            event.preventDefault();
            if (isNamed && editable) onEnter();
          }}
        />
        <Select
          size="xs"
          w={150}
          aria-label={`Type of ${called}`}
          data={
            types.some(({ value }) => value === field.type)
              ? [...types]
              : [...types, { value: field.type, label: typeLabel(field.type) }]
          }
          value={field.type}
          error={problem?.type}
          readOnly={!editable}
          allowDeselect={false}
          maxDropdownHeight={400}
          onChange={(type) =>
            type && type !== field.type && onChange(withType(field, type as FieldType))
          }
        />
        <Group gap={6} h={30}>
          <Checkbox
            size="xs"
            label="Required"
            checked={field.required}
            disabled={!editable}
            onChange={(event) => onChange({ ...field, required: event.currentTarget.checked })}
          />
          <ActionIcon
            variant={isOpened ? 'light' : 'subtle'}
            color="gray"
            aria-label={`Rules for ${called}`}
            aria-expanded={isOpened}
            onClick={onToggle}
          >
            <IconAdjustments size={16} />
          </ActionIcon>
          {editable && (
            <ActionIcon
              variant="subtle"
              color="gray"
              aria-label={`Remove ${called}`}
              onClick={onRemove}
            >
              <IconTrash size={16} />
            </ActionIcon>
          )}
        </Group>
      </Group>
      <TypeSettings field={field} before={before} around={around} onChange={onChange} />
      {isOpened && <FieldRules field={field} around={around} onChange={onChange} />}
      {hasDocuments && isNamed && !isGroup && !problem && (
        <Misfits collection={collection} schema={schema} field={field} before={before} />
      )}
    </Stack>
  );
}
