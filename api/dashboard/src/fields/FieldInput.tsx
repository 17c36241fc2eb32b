import { Checkbox, CloseButton, Group, Input, MultiSelect, Select, TagsInput } from '@mantine/core';
import { useId } from 'react';
import { isNumber, isObject, type Json, stringify } from '../api/json';
import { FileInput } from './FileInput';
import { GroupInput } from './GroupInput';
import { frame, type InputProps } from './inputProps';
import { JsonInput } from './JsonInput';
import { ReferenceInput } from './ReferenceInput';
import { DateInput, NumberText, PlainText } from './TextInputs';
import { emptyValue, enteredValue } from './values';

/** The input of one field. A value that does not fit the field's type is shown as JSON. */
export function FieldInput(props: InputProps) {
  const { field, value } = props;
  if (value !== undefined && value !== null && !isShowable(props)) return <JsonInput {...props} />;
  switch (field.type) {
    case 'number':
      return <NumberText {...props} />;
    case 'boolean':
      return <YesNo {...props} />;
    case 'date':
      return <DateInput {...props} />;
    case 'choice':
      return field.several ? <Choices {...props} /> : <Choice {...props} />;
    case 'list':
      return ['object', 'other'].includes(field.itemType) ? (
        <JsonInput {...props} />
      ) : (
        <TextList {...props} />
      );
    case 'object':
      return <GroupInput {...props} />;
    case 'file':
      return <FileInput {...props} />;
    case 'user':
    case 'reference':
      return <ReferenceInput {...props} />;
    case 'other':
      return <JsonInput {...props} />;
    default:
      return <PlainText {...props} />;
  }
}

/** Whether the input of the field's type can show the value. */
function isShowable({ field, value }: InputProps): boolean {
  const isText = (item: Json) => typeof item === 'string';
  if (field.several || field.type === 'list')
    return Array.isArray(value) && value.every((item) => isText(item) || isNumber(item));
  switch (field.type) {
    case 'number':
      return isNumber(value);
    case 'boolean':
      return typeof value === 'boolean';
    case 'object':
      return isObject(value);
    case 'other':
      return true;
    default:
      return typeof value === 'string';
  }
}

function YesNo(props: InputProps) {
  const { field, value, readOnly, onChange } = props;
  const { size, label, description, withAsterisk, className, error, placeholder } = frame(props);
  const id = useId();
  return (
    <Input.Wrapper {...{ id, size, label, description, withAsterisk, className, error }}>
      <Group gap={6} h={30}>
        <Checkbox
          id={id}
          size="xs"
          label={typeof value === 'boolean' ? String(value) : placeholder}
          checked={value === true}
          indeterminate={typeof value !== 'boolean'}
          disabled={readOnly}
          onChange={(event) => onChange(event.currentTarget.checked)}
        />
        {typeof value === 'boolean' && !field.required && !readOnly && (
          <CloseButton
            size="xs"
            aria-label={`Clear ${field.name}`}
            onClick={() => onChange(emptyValue(field))}
          />
        )}
      </Group>
    </Input.Wrapper>
  );
}

/** The choices of a field, and a value that is none of them. */
const choicesWith = ({ field, value }: InputProps): string[] => {
  const present = [value].flat().filter((item) => typeof item === 'string');
  return [...new Set([...field.choices, ...present])];
};

function Choice(props: InputProps) {
  const { field, value, readOnly, onChange } = props;
  return (
    <Select
      {...frame(props)}
      data={choicesWith(props)}
      value={typeof value === 'string' ? value : null}
      onChange={(to) => onChange(to ?? emptyValue(field))}
      clearable={!field.required && !readOnly}
      allowDeselect={false}
      searchable={field.choices.length > 8}
    />
  );
}

function Choices(props: InputProps) {
  const { field, value, onChange } = props;
  const chosen = Array.isArray(value) ? value.map(String) : [];
  return (
    <MultiSelect
      {...frame(props)}
      data={choicesWith(props)}
      value={chosen}
      onChange={(to) => onChange(to.length > 0 || field.required ? to : undefined)}
    />
  );
}

/** A list of texts or numbers. */
function TextList(props: InputProps) {
  const { field, value, onChange } = props;
  const items = Array.isArray(value) ? value : [];
  const shown = items.map((item) => (typeof item === 'string' ? item : stringify(item)));
  const item = { ...field, type: field.itemType };
  return (
    <TagsInput
      {...frame(props)}
      placeholder={props.readOnly ? '' : 'Type, then press Enter'}
      value={shown}
      allowDuplicates
      splitChars={[]}
      onChange={(to) => {
        const values = to.flatMap((text) => enteredValue(item, text) ?? []);
        onChange(values.length > 0 || field.required ? values : undefined);
      }}
    />
  );
}
