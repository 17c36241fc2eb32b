import { queryOptions, useQuery } from '@tanstack/react-query';
import { useMemo } from 'react';
import type { JsonObject } from '../api/json';
import { client, collection as collectionQuery, stats } from '../api/queries';
import { type FieldInfo, fieldInfos } from './fieldInfo';
import { browse, type Document } from './store';

const FRESH_MS = 5 * 60_000;

/** The first documents of a collection: they tell its fields, whatever filter a view has. */
export const sample = (collection: string) =>
  queryOptions({
    queryKey: ['fields', collection],
    queryFn: async ({ signal }) => {
      const { bytes, documents } = await client.ensureQueryData(stats(collection));
      const page = await browse(collection, {}, null, signal, bytes / Math.max(documents, 1));
      return page.items;
    },
    staleTime: FRESH_MS,
  });

/** Whoever has read the first documents anyway gives them here. */
export const keepSample = (collection: string, documents: Document[]) =>
  client.setQueryData(sample(collection).queryKey, documents);

/**
 * The fields of a collection with their types; nothing until they are known. `isRead`: the page
 * reads the first documents itself, and keeps them as the sample.
 */
export function useFields(collection: string | undefined, isRead = false): FieldInfo[] | undefined {
  const enabled = collection !== undefined;
  const described = useQuery({ ...collectionQuery(collection ?? ''), enabled });
  const { data: documents } = useQuery({
    ...sample(collection ?? ''),
    enabled: enabled && !isRead,
  });
  const schema = described.data?.schema as JsonObject | undefined | null;
  const isKnown = described.data !== undefined || described.isError;
  return useMemo(
    () => (documents && isKnown ? fieldInfos(schema ?? undefined, documents) : undefined),
    [documents, schema, isKnown],
  );
}
