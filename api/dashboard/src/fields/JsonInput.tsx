import { Textarea } from '@mantine/core';
import { useState } from 'react';
import { parse, stringify } from '../api/json';
import { frame, type InputProps } from './inputProps';
import classes from './inputs.module.css';

/** A value of any type, as JSON. */
export function JsonInput(props: InputProps) {
  const { value, onChange } = props;
  const [draft, setDraft] = useState<string | null>(null);
  const [wrong, setWrong] = useState(false);
  const { error, ...common } = frame(props);
  return (
    <Textarea
      {...common}
      autosize
      maxRows={12}
      classNames={{ input: classes.json }}
      value={draft ?? (value === undefined ? '' : stringify(value, 2))}
      error={wrong ? 'Invalid JSON. The last valid value is used.' : error}
      onBlur={() => !wrong && setDraft(null)}
      onChange={(event) => {
        const typed = event.currentTarget.value;
        setDraft(typed);
        try {
          onChange(typed.trim() === '' ? undefined : parse(typed));
          setWrong(false);
        } catch {
          setWrong(true);
        }
      }}
    />
  );
}
