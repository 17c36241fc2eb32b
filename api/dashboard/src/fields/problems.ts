/** What keeps fields from being saved. */
import { type FieldDefinition, targetOf } from './definition';

/** Names that paths, columns and programs can have. */
const NAME = /^\p{L}[\p{L}\p{N}_-]*$/u;

/** A name as it is typed: spaces would need quotes wherever the field is used. */
export const typedName = (text: string): string => text.replaceAll(/\s+/g, '_');

function nameProblem(field: FieldDefinition, others: FieldDefinition[]): string | undefined {
  // What is there already may have any name.
  if (!field.isStored && !NAME.test(field.name))
    return 'Start with a letter, and use only letters, digits, _ and -';
  if (field.name === 'id') return 'The name id is reserved';
  return others.some(({ name }) => name === field.name) ? 'This name is already in use' : undefined;
}

function typeProblem(field: FieldDefinition): string | undefined {
  const { type, choices, lowest, highest } = field;
  if (type === 'choice' && choices.length === 0) return 'Add at least one choice';
  if (type === 'reference' && !targetOf(field)) return 'Choose a collection';
  if (type === 'file' && !field.bucket) return 'Choose a bucket';
  if (lowest !== undefined && highest !== undefined && lowest > highest)
    return 'The maximum is less than the minimum';
  return field.fields.some((inner) => problemOf(inner, field.fields))
    ? 'A nested field is invalid'
    : undefined;
}

export interface FieldProblem {
  name?: string | undefined;
  type?: string | undefined;
}

/** What is wrong with a field among others; undefined: nothing. */
export function problemOf(
  field: FieldDefinition,
  all: FieldDefinition[],
): FieldProblem | undefined {
  const name = nameProblem(
    field,
    all.filter((other) => other !== field),
  );
  const type = typeProblem(field);
  return name || type ? { name, type } : undefined;
}
