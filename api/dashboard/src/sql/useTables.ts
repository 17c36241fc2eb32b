/** The tables that a script can name. */
import { useQueries, useQuery } from '@tanstack/react-query';
import { useMemo } from 'react';
import { isObject, type JsonObject } from '../api/json';
import { collections } from '../api/queries';
import { sample } from '../documents/useFields';
import type { KnownTable } from './language';
import { definitions } from './sql';
import { listWords } from './text';
import { SYSTEM_TABLES } from './vocabulary';

/** Schemaless collections whose documents are sampled for field names. */
const SAMPLED_COLLECTIONS_MAX = 8;

const listSampledFields = (samples: { data: JsonObject[] | undefined }[]): string[][] =>
  samples.map(({ data = [] }) => [...new Set(data.flatMap(Object.keys))]);

/** Every table and view. A schemaless table that `script` names gets its documents' fields. */
export function useTables(script: string): KnownTable[] {
  const { tables: defined, views } = useQuery(definitions).data ?? {};
  const all = useQuery(collections).data;
  const words = useMemo(() => listWords(script), [script]);
  const sampled = (all ?? [])
    .filter(({ name, defined_in_sql }) => !defined_in_sql && words.has(name))
    .slice(0, SAMPLED_COLLECTIONS_MAX)
    .map(({ name }) => name);
  const fields = useQueries({ queries: sampled.map(sample), combine: listSampledFields });
  const sampledNames = sampled.join('/');

  return useMemo(() => {
    const native = (all ?? []).filter(({ defined_in_sql }) => !defined_in_sql);
    const schemaless = native.map(({ name, schema, id_name }): KnownTable => {
      const properties = (schema as JsonObject | null | undefined)?.properties;
      const declared = Object.keys(isObject(properties) ? properties : {});
      const found = fields[sampledNames.split('/').indexOf(name)] ?? [];
      const names = [...declared, ...found].filter((it) => it !== 'id' && !it.startsWith('_'));
      const columns = [...new Set([id_name ?? 'id', ...names])].map((name) => ({ name }));
      return { schema: 'public', name, collection: name, columns };
    });
    const viewed = (views ?? []).map((view) => ({ ...view, isView: true }));
    const own = [...(defined ?? []), ...viewed, ...schemaless].sort((a, b) =>
      a.name.localeCompare(b.name),
    );
    const system = SYSTEM_TABLES.map(({ columns, ...table }) => ({
      ...table,
      columns: columns.map((name) => ({ name })),
    }));
    return [...own, ...system];
  }, [defined, views, all, fields, sampledNames]);
}
