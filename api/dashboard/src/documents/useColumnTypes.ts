import { useQuery } from '@tanstack/react-query';
import { useMemo } from 'react';
import { collection as collectionQuery } from '../api/queries';
import type { NamedFields } from '../fields/NamedValue';
import { definitions } from '../sql/sql';
import { isIntegerType } from '../tables/columnTypes';
import type { ColumnType } from './columns';
import { type FieldInfo, KIND_NAMES } from './fieldInfo';

/** The type of each field: as SQL or the schema declares it, or else as inferred from documents. */
export function useColumnTypes(
  collection: string,
  infos: FieldInfo[] | undefined,
  named: NamedFields,
): ReadonlyMap<string, ColumnType> {
  const isTable = useQuery(collectionQuery(collection)).data?.defined_in_sql === true;
  const tables = useQuery({ ...definitions, enabled: isTable }).data?.tables;
  return useMemo(() => {
    const declared = tables?.find((table) => table.collection === collection)?.columns;
    const describe = ({ path, kind, isList }: FieldInfo): ColumnType => {
      const field = named.get(path);
      const name =
        field?.type === 'reference' ? `→ ${field.collection}` : (field?.type ?? KIND_NAMES[kind]);
      const sqlType = declared?.find((column) => column.name === path)?.type;
      return {
        kind,
        label: sqlType ?? (isList ? `${name}[]` : name),
        isNamed: field !== undefined,
        isSqlInteger: isIntegerType(sqlType ?? ''),
      };
    };
    return new Map(infos?.map((info) => [info.path, describe(info)]));
  }, [collection, infos, named, tables]);
}
