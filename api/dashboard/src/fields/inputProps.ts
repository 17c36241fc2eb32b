import type { Json } from '../api/json';
import type { FieldDefinition } from './definition';
import classes from './inputs.module.css';

/** What every input of a field takes. */
export interface InputProps {
  field: FieldDefinition;
  value: Json | undefined;
  /** The collection of the document, after which files are named. */
  collection: string;
  readOnly: boolean;
  /** Why the value was refused. */
  error?: string | undefined;
  /** Undefined: the document is without the field. */
  onChange: (value: Json | undefined) => void;
}

/** Label, help and error, as all inputs show them. */
export function frame({ field, value, readOnly, error }: InputProps) {
  const begins = field.initial === undefined ? 'not set' : 'set automatically on save';
  return {
    label: field.name,
    description: field.description || undefined,
    withAsterisk: field.required,
    className: classes.field,
    size: 'xs' as const,
    readOnly,
    error,
    placeholder: value === undefined ? begins : value === null ? 'empty' : undefined,
  };
}
