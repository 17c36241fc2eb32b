// biome-ignore-all lint/suspicious/noArrayIndexKey: array items are identified by their position
import { CloseButton, Group, NativeSelect, Stack, Textarea, TextInput } from '@mantine/core';
import { useState } from 'react';
import { findLabels, isTextType, splitType } from '../tables/columnTypes';
import { useDefinitions } from '../tables/relations';
import { AddButton } from '../ui/AddButton';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { formatArray, parseArray } from './arrays';

/** A longer array is edited as text. */
const LISTED_ITEMS_MAX = 100;

export interface ValueInputProps {
  label: string;
  /** PostgreSQL's text for the value. Nothing while the column is NULL or has its default. */
  value: string | undefined;
  /** Shown while there is no value. */
  placeholder: string;
  onChange: (value: string) => void;
}

type TypedInputProps = ValueInputProps & { type: string };

/** The editor for a value of a SQL type. */
export function TypedInput(props: TypedInputProps) {
  const { label, value, placeholder, onChange } = props;
  const enums = useDefinitions()?.enums ?? [];
  const { base, isArray } = splitType(props.type);
  if (isArray) return <ArrayInput {...props} type={base} />;
  const choices = base === 'boolean' ? ['true', 'false'] : findLabels(enums, base);
  if (choices)
    return (
      <NativeSelect
        aria-label={label}
        data-autofocus
        value={value === undefined ? -1 : choices.indexOf(value)}
        onChange={(event) => onChange(choices[Number(event.currentTarget.value)] ?? '')}
      >
        <option value={-1} hidden>
          {placeholder}
        </option>
        {choices.map((choice, index) => (
          <option key={choice} value={index}>
            {choice}
          </option>
        ))}
      </NativeSelect>
    );
  if (base === 'json' || base === 'jsonb') {
    const text = value ?? '';
    return <JsonEditor label={label} value={text} onChange={(to) => to !== text && onChange(to)} />;
  }
  if (['timestamptz', 'timestamp', 'date'].includes(base))
    return <DateInput {...props} type={base} />;
  return <PlainInput {...props} />;
}

function PlainInput({ label, type, value, placeholder, onChange }: TypedInputProps) {
  // A textarea reports every line ending as LF.
  const lineEnding = value?.includes('\r\n') ? '\r\n' : '\n';
  const common = {
    'aria-label': label,
    'data-autofocus': true,
    value: value ?? '',
    placeholder: value === undefined ? placeholder : 'Empty',
    onChange: (event: { currentTarget: { value: string } }) =>
      onChange(event.currentTarget.value.replaceAll('\n', lineEnding)),
  };
  return isTextType(type) ? (
    <Textarea {...common} autosize maxRows={12} />
  ) : (
    <TextInput {...common} />
  );
}

/** A picker beside the text, which can also have microseconds, an offset or `infinity`. */
function DateInput(props: TypedInputProps) {
  const { label, type, value = '', onChange } = props;
  const hasZone = type === 'timestamptz';
  const [, picked = '', fraction = ''] =
    /^(\d{4}-\d\d-\d\d(?: [\d:]{5,8})?)(\.\d+)?(\+00)?$/.exec(value) ?? [];
  return (
    <Group gap="xs" align="flex-start">
      <div style={{ flex: '1 1 240px' }}>
        <PlainInput {...props} />
      </div>
      <TextInput
        flex="1 1 240px"
        aria-label={`Pick ${label}${hasZone ? ' in UTC' : ''}`}
        type={type === 'date' ? 'date' : 'datetime-local'}
        step={1}
        rightSection={hasZone && <small className="quiet">UTC</small>}
        rightSectionWidth={44}
        value={picked.replace(' ', 'T')}
        onChange={({ currentTarget: { value: to } }) =>
          onChange(
            to &&
              to.replace(/T\d\d:\d\d$/, '$&:00').replace('T', ' ') +
                fraction +
                (hasZone ? '+00' : ''),
          )
        }
      />
    </Group>
  );
}

/** `type` is that of the items. */
function ArrayInput(props: TypedInputProps) {
  const { label, type, value = '{}', onChange } = props;
  const items = parseArray(value);
  // The editor must not switch while the text is being typed.
  const [isText] = useState(!items || items.length > LISTED_ITEMS_MAX);
  if (isText || !items) return <PlainInput {...props} type="text" />;
  return (
    <Stack gap={6}>
      {items.map((item, index) => (
        <Group key={index} gap={4} wrap="nowrap">
          <div style={{ flex: 1, minWidth: 0 }}>
            <TypedInput
              label={`${label}, item ${index + 1}`}
              type={type}
              value={
                (type === 'boolean'
                  ? item?.replace(/^t$/, 'true').replace(/^f$/, 'false')
                  : item) ?? undefined
              }
              placeholder="NULL"
              onChange={(to) => onChange(formatArray(items.with(index, to)))}
            />
          </div>
          <CloseButton
            aria-label={`Remove item ${index + 1}`}
            onClick={() => onChange(formatArray(items.toSpliced(index, 1)))}
          />
        </Group>
      ))}
      <AddButton variant="default" onClick={() => onChange(formatArray([...items, null]))}>
        Add item
      </AddButton>
    </Stack>
  );
}
