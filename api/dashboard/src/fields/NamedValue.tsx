/** Values in tables that name documents, users or files: what those are called, not their ids. */

import { useQueries, useQuery } from '@tanstack/react-query';
import { useMemo } from 'react';
import { useAccess } from '../api/account';
import { isNumber, type Json } from '../api/json';
import { collection as collectionQuery } from '../api/queries';
import { cellText } from '../documents/columns';
import { shortenGeneratedId } from '../documents/shortIds';
import { type FieldDefinition, targetOf, USERS } from './definition';
import { entryTitle } from './entries';
import { fieldsOf } from './read';
import { fileName } from './storedFiles';

/** Titles seldom change, and a table has many of them. */
const TITLE_AGE_MS = 300_000;
/** Values of a list that are named; a cell has no room for more. */
const NAMED_MAX = 10;

/** Fields of a collection whose values are documents, users or files. */
export type NamedFields = ReadonlyMap<string, FieldDefinition>;

export function useNamedFields(collection: string | undefined): NamedFields {
  const { data } = useQuery({
    ...collectionQuery(collection ?? ''),
    enabled: collection !== undefined,
  });
  return useMemo(() => {
    const fields = data ? fieldsOf(data) : [];
    const named = fields.filter((field) => field.type === 'file' || targetOf(field) !== undefined);
    return new Map(named.map((field) => [field.name, field]));
  }, [data]);
}

/** Ids or paths that a value holds; nothing if it is another value than the field should have. */
function idsOf(value: Json | undefined): string[] | undefined {
  const values = Array.isArray(value) ? value : [value];
  const ids = values.map((one) => (typeof one === 'string' || isNumber(one) ? String(one) : ''));
  return ids.length > 0 && ids.every(Boolean) ? [...new Set(ids)] : undefined;
}

/** The value of a field as a table shows it. */
export function NamedValue(props: { fields: NamedFields; name: string; value: Json | undefined }) {
  const field = props.fields.get(props.name);
  const ids = field && idsOf(props.value);
  return field && ids ? <Names field={field} ids={ids} /> : cellText(props.value);
}

/** What these ids or paths stand for. They are shown on hover. */
function Names({ field, ids }: { field: FieldDefinition; ids: string[] }) {
  const target = targetOf(field);
  const readable = useAccess(target === USERS ? 'users' : 'documents') !== 'none';
  const named = ids.slice(0, NAMED_MAX);
  const titles = useQueries({
    queries: (target === undefined ? [] : named).map((id) => ({
      ...entryTitle(target ?? '', id),
      enabled: readable,
      staleTime: TITLE_AGE_MS,
    })),
  });
  const names = named.map((id, index) =>
    target === undefined ? fileName(id) : shortenGeneratedId(titles[index]?.data ?? id),
  );
  return (
    <span title={ids.join(', ')}>
      {names.join(', ')}
      {ids.length > named.length && ' …'}
    </span>
  );
}
