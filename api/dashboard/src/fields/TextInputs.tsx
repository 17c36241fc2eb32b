import { ActionIcon, Textarea, TextInput } from '@mantine/core';
import { IconExternalLink } from '@tabler/icons-react';
import { useState } from 'react';
import { isNumber, stringify } from '../api/json';
import { frame, type InputProps } from './inputProps';
import { enteredValue, localTime, numberOf } from './values';

const WEB = /^https?:\/\//i;

/** A text, an address or a link. */
export function PlainText(props: InputProps) {
  const { field, value, onChange } = props;
  const text = typeof value === 'string' ? value : '';
  const common = {
    ...frame(props),
    value: text,
    onChange: (event: { currentTarget: { value: string } }) =>
      onChange(enteredValue(field, event.currentTarget.value)),
  };
  if (field.type === 'text') return <Textarea {...common} autosize maxRows={10} />;
  return (
    <TextInput
      {...common}
      inputMode={field.type === 'email' ? 'email' : 'url'}
      rightSection={
        WEB.test(text) && (
          <ActionIcon
            component="a"
            href={text}
            target="_blank"
            rel="noreferrer noopener"
            variant="subtle"
            size="sm"
            aria-label={`Open ${field.name}`}
          >
            <IconExternalLink size={14} />
          </ActionIcon>
        )
      }
    />
  );
}

/** A number with all its digits, which a number of the browser would lose. */
export function NumberText(props: InputProps) {
  const { field, value, onChange } = props;
  const [draft, setDraft] = useState<string | null>(null);
  const shown = isNumber(value) ? stringify(value) : '';
  const isWrong = draft !== null && draft.trim() !== '' && numberOf(draft) === undefined;
  const { error, ...common } = frame(props);
  return (
    <TextInput
      {...common}
      inputMode="decimal"
      value={draft ?? shown}
      error={isWrong ? 'Invalid number. The last valid value is used.' : error}
      onBlur={() => setDraft(null)}
      onChange={(event) => {
        const typed = event.currentTarget.value;
        setDraft(typed);
        const to = enteredValue(field, typed.trim());
        if (typeof to !== 'string') onChange(to);
      }}
    />
  );
}

const DATE = /^\d{4}-\d{2}-\d{2}$/;

/** A day, or a moment in the browser's time zone. */
export function DateInput(props: InputProps) {
  const { field, value, onChange } = props;
  const text = typeof value === 'string' ? value : '';
  const shown = field.withTime ? localTime(text) : DATE.test(text) ? text : undefined;
  // A calendar would hide a text that is no date.
  const type = text === '' || shown ? (field.withTime ? 'datetime-local' : 'date') : 'text';
  return (
    <TextInput
      {...frame(props)}
      type={type}
      step={type === 'datetime-local' ? 1 : undefined}
      value={type === 'text' ? text : (shown ?? '')}
      onChange={(event) => onChange(enteredValue(field, event.currentTarget.value))}
    />
  );
}
