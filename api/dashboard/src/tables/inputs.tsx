/** Inputs that several schema forms share. */
import { Group, NativeSelect, Textarea, TextInput } from '@mantine/core';
import { type QualifiedName, useDefinitions } from './relations';

/** PostgreSQL truncates longer names. */
const NAME_BYTES_MAX = 63;

export function NameInput(props: {
  value: string;
  onChange: (name: string) => void;
  placeholder?: string;
  size?: 'xs';
}) {
  const isLong = new TextEncoder().encode(props.value).length > NAME_BYTES_MAX;
  return (
    <TextInput
      {...props}
      label="Name"
      flex="1 1 auto"
      data-autofocus
      autoComplete="off"
      error={isLong && `Only the first ${NAME_BYTES_MAX} bytes are kept`}
      onChange={(event) => props.onChange(event.currentTarget.value)}
    />
  );
}

/** The name of a new object, and its schema if the project has several. */
export function QualifiedNameInput(props: {
  value: QualifiedName;
  onChange: (change: Partial<QualifiedName>) => void;
}) {
  const { value, onChange } = props;
  const { tables = [], enums = [], exposed_schemas: exposed = [] } = useDefinitions() ?? {};
  const used = [...tables, ...enums].map(({ schema }) => schema);
  const schemas = [...new Set(['public', ...exposed, ...used])];
  return (
    <Group gap="xs" align="flex-start">
      {schemas.length > 1 && (
        <NativeSelect
          label="Schema"
          data={schemas}
          value={value.schema}
          onChange={(event) => onChange({ schema: event.currentTarget.value })}
        />
      )}
      <NameInput value={value.name} onChange={(name) => onChange({ name })} />
    </Group>
  );
}

export function ExpressionInput(props: {
  label: string;
  description: string;
  value: string;
  onChange: (expression: string) => void;
}) {
  return (
    <Textarea
      {...props}
      autosize
      maxRows={10}
      spellCheck={false}
      styles={{ input: { fontFamily: 'var(--mantine-font-family-monospace)' } }}
      onChange={(event) => props.onChange(event.currentTarget.value)}
    />
  );
}
