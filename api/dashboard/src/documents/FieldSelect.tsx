import { Group, Select, type SelectProps, Text } from '@mantine/core';
import { useState } from 'react';
import { type FieldInfo, KIND_NAMES } from './fieldInfo';

/** Chooses a field from a list with their types. A path that is not in it can be typed. */
export function FieldSelect(
  props: {
    fields: FieldInfo[];
    value: string;
    onChange: (field: FieldInfo) => void;
  } & Omit<SelectProps, 'data' | 'value' | 'onChange' | 'searchValue' | 'onSearchChange'>,
) {
  const { fields, value, onChange, ...rest } = props;
  const [typed, setTyped] = useState('');
  const find = (path: string): FieldInfo =>
    fields.find((one) => one.path === path) ?? { path, kind: 'any', isList: false, values: [] };
  const extra = [value, typed.trim()].filter(
    (path, place, all) =>
      path !== '' &&
      all.indexOf(path) === place &&
      !path.startsWith('$') &&
      !fields.some((field) => field.path === path),
  );
  return (
    <Select
      size="xs"
      placeholder="field"
      searchable
      allowDeselect={false}
      nothingFoundMessage="No matching fields"
      comboboxProps={{ width: 'max-content', position: 'bottom-start' }}
      maxDropdownHeight={320}
      {...rest}
      data={[...fields.map(({ path }) => path), ...extra]}
      value={value || null}
      onSearchChange={setTyped}
      renderOption={({ option }) => {
        const { kind, isList } = find(option.value);
        return (
          <Group justify="space-between" gap="lg" wrap="nowrap" flex={1}>
            <span>{option.value}</span>
            <Text size="xs" c="dimmed">
              {extra.includes(option.value)
                ? 'custom field'
                : isList
                  ? `list of ${KIND_NAMES[kind]}`
                  : KIND_NAMES[kind]}
            </Text>
          </Group>
        );
      }}
      onChange={(path) => path && onChange(find(path))}
    />
  );
}
