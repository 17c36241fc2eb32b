import {
  IconArrowUpRight,
  IconCalendar,
  IconCheck,
  IconPaperclip,
  IconUser,
  IconX,
} from '@tabler/icons-react';
import { isObject, type Json } from '../api/json';
import { type NamedFields, NamedValue } from '../fields/NamedValue';
import { time } from '../ui/format';
import { type Column, cellText } from './columns';
import classes from './DocumentTable.module.css';

const ICON = { size: 13, stroke: 1.8, 'aria-hidden': true } as const;

/** The content of a cell, styled so that its type is recognizable. */
export function CellValue(props: { column: Column; named: NamedFields; value: Json | undefined }) {
  const { column, named, value } = props;
  if (value === undefined) return null;
  if (value === null) return <span className={classes.null}>NULL</span>;
  if (typeof value === 'boolean')
    return (
      <span className={classes.boolean} data-value={value}>
        {value ? <IconCheck {...ICON} /> : <IconX {...ICON} />}
        {String(value)}
      </span>
    );
  if (column.isSqlInteger && typeof value === 'string') return value.replace(/^0+(?=\d)/, '');
  const field = named.get(column.path);
  if (field && cellText(value) !== '' && !(Array.isArray(value) && value.length === 0)) {
    const Icon =
      field.type === 'file' ? IconPaperclip : field.type === 'user' ? IconUser : IconArrowUpRight;
    return (
      <span className={classes.chip}>
        <Icon {...ICON} />
        <NamedValue fields={named} name={column.path} value={value} />
      </span>
    );
  }
  if (typeof value === 'string' && column.shorten) return column.shorten(value);
  if (typeof value === 'string' && (column.kind === 'date' || column.kind === 'time'))
    return (
      <span className={classes.date}>
        <IconCalendar {...ICON} />
        {column.kind === 'time' ? time(value) : value}
      </span>
    );
  const text = cellText(value);
  const isJson = isObject(value) || (Array.isArray(value) && text.startsWith('['));
  return isJson ? <span className={classes.json}>{text}</span> : text;
}
