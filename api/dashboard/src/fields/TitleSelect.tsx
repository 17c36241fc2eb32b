import { Select } from '@mantine/core';
import type { FieldDefinition, FieldType } from './definition';
import { titleField } from './titles';
import { schemaOf } from './write';

/** Types of which a value can be a title. */
const TITLES: readonly FieldType[] = ['text', 'number', 'date', 'choice', 'email', 'link'];

/** Which field documents are called by wherever they are shown. */
export function TitleSelect(props: {
  fields: FieldDefinition[];
  /** The chosen field; undefined: the likeliest one. */
  title: string | undefined;
  editable: boolean;
  onChange: (title: string | undefined) => void;
}) {
  const { fields, title, editable, onChange } = props;
  const names = fields
    .filter(({ type, several, name }) => TITLES.includes(type) && !several && name !== '')
    .map(({ name }) => name);
  const likeliest = titleField(schemaOf(undefined, fields, undefined));
  if (names.length === 0) return null;
  return (
    <Select
      size="xs"
      w={220}
      label="Title field"
      placeholder="id"
      data={[...new Set(names)]}
      value={title && names.includes(title) ? title : (likeliest ?? null)}
      readOnly={!editable}
      allowDeselect={false}
      onChange={(to) => onChange(to === likeliest ? undefined : (to ?? undefined))}
    />
  );
}
