/** Controls for a value that fit its type: nobody has to know how it is written. */
import {
  type ComboboxItem,
  MultiSelect,
  Select,
  TagsInput,
  TextInput,
  type TextInputProps,
} from '@mantine/core';
import { useState } from 'react';
import { isNumber, type Json, parse, stringify } from '../api/json';
import { localTime, numberOf } from '../fields/values';
import type { FieldInfo } from './fieldInfo';

interface ValueProps {
  field: FieldInfo;
  value: Json | undefined;
  onChange: (value: Json | undefined) => void;
  /** Several values instead of one. */
  isList?: boolean;
  label?: string;
}

/** JSON where it is some, else the text. */
export function entered(text: string): Json {
  try {
    return parse(text);
  } catch {
    return text;
  }
}

/** A value as a text that `entered` reads as the same. */
function shown(value: Json | undefined): string {
  if (value === undefined) return '';
  return typeof value === 'string' && typeof entered(value) === 'string' ? value : stringify(value);
}

const common = (label: string | undefined) => ({
  size: 'xs' as const,
  flex: 1,
  miw: 130,
  ...(label === undefined ? { 'aria-label': 'Value' } : { label }),
});

export function ValueInput(props: ValueProps) {
  const { field, value, onChange, label } = props;
  const { kind } = field;
  if (props.isList) return <ValueList {...props} />;
  if (kind === 'boolean') {
    return (
      <Select
        {...common(label)}
        data={[
          { value: 'true', label: 'true' },
          { value: 'false', label: 'false' },
        ]}
        placeholder="boolean"
        value={typeof value === 'boolean' ? String(value) : null}
        allowDeselect={false}
        onChange={(to) => onChange(to === 'true')}
      />
    );
  }
  if (kind === 'choice') {
    return (
      <Select
        {...common(label)}
        data={choices(field, value)}
        placeholder="choose"
        searchable
        value={value === undefined ? null : stringify(value)}
        allowDeselect={false}
        onChange={(to) => onChange(to === null ? undefined : parse(to))}
      />
    );
  }
  if (kind === 'time' || kind === 'date') return <Moment {...props} />;
  return <Typed {...props} />;
}

function choices({ values }: FieldInfo, present: Json | undefined): ComboboxItem[] {
  const texts = new Set([...values, ...(present === undefined ? [] : [present])].map(shownValue));
  return [...texts].map((text) => {
    const value = parse(text);
    return { value: text, label: typeof value === 'string' ? value : text };
  });
}
const shownValue = (value: Json) => stringify(value);

function Moment({ field, value, onChange, label }: ValueProps) {
  const isDate = field.kind === 'date';
  const text = typeof value === 'string' ? value : '';
  return (
    // The browser keeps what is half entered: it has no value yet.
    <TextInput
      {...common(label)}
      type={isDate ? 'date' : 'datetime-local'}
      step={isDate ? undefined : 1}
      defaultValue={isDate ? text : localTime(text)}
      onChange={({ currentTarget: { value: to } }) => {
        if (to === '') onChange(undefined);
        else onChange(isDate ? to : new Date(to).toISOString().replace('.000Z', 'Z'));
      }}
    />
  );
}

/** Texts as they are, numbers exactly, and JSON where the type is not known. */
function Typed({ field, value, onChange, label }: ValueProps) {
  const [draft, setDraft] = useState<string | null>(null);
  const { kind } = field;
  const text = draft ?? (kind === 'text' && typeof value === 'string' ? value : shown(value));
  const isWrong = kind === 'number' && text.trim() !== '' && numberOf(text) === undefined;
  const known: TextInputProps = kind === 'number' ? { inputMode: 'decimal' } : {};
  const id = `values of ${field.path}`;
  return (
    <>
      <TextInput
        {...common(label)}
        {...known}
        placeholder={kind === 'number' ? 'number' : kind === 'text' ? 'text' : 'value'}
        list={field.values.length > 0 ? id : undefined}
        value={text}
        error={isWrong ? 'Not a number' : undefined}
        onBlur={() => !isWrong && setDraft(null)}
        onChange={(event) => {
          const typed = event.currentTarget.value;
          setDraft(typed);
          if (kind === 'text') return onChange(typed);
          if (kind === 'number') return onChange(numberOf(typed));
          onChange(typed.trim() === '' ? undefined : entered(typed.trim()));
        }}
      />
      {field.values.length > 0 && (
        <datalist id={id}>
          {field.values.map((one) => (
            <option key={shownValue(one)} value={String(one)} />
          ))}
        </datalist>
      )}
    </>
  );
}

function ValueList({ field, value, onChange, label }: ValueProps) {
  const values = Array.isArray(value) ? value : [];
  if (field.kind === 'choice') {
    return (
      <MultiSelect
        {...common(label)}
        data={choices(field, undefined)}
        placeholder={values.length === 0 ? 'choose' : ''}
        value={values.map(shownValue)}
        onChange={(to) => onChange(to.map(parse))}
      />
    );
  }
  const isText = field.kind === 'text';
  return (
    <TagsInput
      {...common(label)}
      data={isText ? field.values.map(String) : []}
      placeholder={values.length === 0 ? 'comma-separated values' : ''}
      value={values.map((one) => (isText ? String(one) : shown(one)))}
      onChange={(to) => {
        const all = to.map((text) => (isText ? text : entered(text)));
        onChange(field.kind === 'number' ? all.filter((one) => isNumber(one)) : all);
      }}
    />
  );
}
