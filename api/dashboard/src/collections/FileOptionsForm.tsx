import { Group, Select } from '@mantine/core';
import type { FileOptions } from './upload';

const ENCODINGS = [
  { value: 'windows-1252', label: 'Western Europe (Windows-1252)' },
  { value: 'windows-1250', label: 'Central Europe (Windows-1250)' },
  { value: 'windows-1251', label: 'Cyrillic (Windows-1251)' },
  { value: 'windows-1253', label: 'Greek (Windows-1253)' },
  { value: 'windows-1254', label: 'Turkish (Windows-1254)' },
  { value: 'shift_jis', label: 'Japanese (Shift JIS)' },
  { value: 'gb18030', label: 'Chinese (GB 18030)' },
  { value: 'big5', label: 'Chinese (Big5)' },
  { value: 'euc-kr', label: 'Korean (EUC-KR)' },
  { value: 'utf-16le', label: 'Unicode (UTF-16LE)' },
  { value: 'utf-16be', label: 'Unicode (UTF-16BE)' },
];
const SEPARATORS = ['comma', 'semicolon', 'tab', 'pipe'];
const DECIMALS = [
  { value: 'comma', label: 'comma: 1.234,5' },
  { value: 'point', label: 'point: 1,234.5' },
];
export const DATES = [
  { value: 'day-first', label: '31.12.2024 → 2024-12-31' },
  { value: 'month-first', label: '12/31/2024 → 2024-12-31' },
];

/** How a file is written, where it does not tell by itself. */
export function FileOptionsForm(props: {
  options: FileOptions;
  /** A table has more of them. */
  isTable: boolean;
  /** The target is a SQL table, which determines the key and the date columns. */
  hasRows: boolean;
  /** Fields that can become the id. */
  fields: string[];
  onChange: (options: FileOptions) => void;
}) {
  const { options, isTable, hasRows, fields, onChange } = props;
  const one = (
    name: keyof FileOptions,
    label: string,
    none: string,
    data: (string | { value: string; label: string })[],
  ) => (
    <Select
      size="xs"
      w={210}
      label={label}
      placeholder={none}
      data={data}
      value={options[name] ?? null}
      onChange={(to) => {
        const { [name]: _, ...rest } = options;
        onChange(to === null ? rest : { ...rest, [name]: to });
      }}
      clearable
    />
  );
  return (
    <Group gap="sm" align="flex-end">
      {one('charset', 'Encoding', 'UTF-8', ENCODINGS)}
      {isTable && one('separator', 'Delimiter', 'auto-detect', SEPARATORS)}
      {isTable && one('decimal', 'Decimal separator', 'auto-detect', DECIMALS)}
      {isTable && one('dates', 'Date format', hasRows ? 'auto-detect' : 'do not convert', DATES)}
      {!hasRows && one('id_field', 'ID field', 'id, or generated', fields)}
    </Group>
  );
}
