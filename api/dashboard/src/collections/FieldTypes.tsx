import { Checkbox, Group, Select, Stack, Text } from '@mantine/core';
import { type Field, type FieldType, TYPES } from './fields';

/** The fields that a file proposes, with types that can be changed. */
export function FieldTypes(props: {
  fields: Field[];
  /** The collection refuses other types later. */
  typed: boolean;
  onChange: (fields: Field[]) => void;
  onTyped: (typed: boolean) => void;
}) {
  const { fields, typed, onChange, onTyped } = props;
  return (
    <Stack gap="xs">
      <Text size="sm" fw={500}>
        Fields
      </Text>
      <Group gap="sm">
        {fields.map(({ name, type }, index) => (
          <Select
            key={name}
            size="xs"
            w={170}
            label={name}
            data={Object.entries(TYPES).map(([value, label]) => ({ value, label }))}
            value={type}
            allowDeselect={false}
            onChange={(to) => onChange(fields.with(index, { name, type: to as FieldType }))}
          />
        ))}
      </Group>
      <Checkbox
        label="Reject values of other types, in this import and in future writes"
        description="These types become the collection schema. You can change it at any time."
        checked={typed}
        onChange={(event) => onTyped(event.currentTarget.checked)}
      />
    </Stack>
  );
}
