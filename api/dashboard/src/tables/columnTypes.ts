/** PostgreSQL's type names. */
import type { SqlEnum } from './relations';

export const COMMON_TYPES = [
  ...['text', 'varchar', 'uuid', 'boolean', 'smallint', 'integer', 'bigint', 'numeric', 'real'],
  ...['double precision', 'timestamptz', 'timestamp', 'date', 'time', 'interval', 'jsonb', 'json'],
  ...['bytea', 'vector'],
];

/** The types that take a size, each with an example. */
export const SIZE_EXAMPLES = new Map([
  ['varchar', '255'],
  ['numeric', '10,2'],
  ['vector', '1536'],
]);

/** The usual alias of a type, which SQL accepts too. */
export const shortenType = (type: string): string =>
  type
    .replace(/^(time|timestamp)(\(\d\))? with time zone/, '$1tz$2')
    .replace(/^(time|timestamp)(\(\d\))? without time zone/, '$1$2')
    .replace(/^character varying/, 'varchar');

export function splitType(type: string) {
  const [, base = '', size = '', brackets] =
    /^(.*?)(?:\(([\d, ]+)\))?(\[\])?$/s.exec(shortenType(type)) ?? [];
  return { base, size, isArray: brackets !== undefined };
}

export const isIntegerType = (type: string): boolean => /^(smallint|integer|bigint)$/.test(type);

export const isNumberType = (type: string): boolean =>
  isIntegerType(type) || /^(numeric(\(.*\))?|real|double precision)$/.test(type);

export const isTextType = (type: string): boolean =>
  /^(text|citext|varchar|character)(\(\d+\))?$/.test(shortenType(type));

/** The labels of `type`, if it names an enum. */
export function findLabels(enums: SqlEnum[], type: string): string[] | undefined {
  const parts = [...type.matchAll(/"((?:[^"]|"")*)"|[^.]+/g)];
  const [schema, name] = parts.map(([plain, quoted]) => quoted?.replaceAll('""', '"') ?? plain);
  return enums.find((it) => it.schema === schema && it.name === name)?.labels;
}
