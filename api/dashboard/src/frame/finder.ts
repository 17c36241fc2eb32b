/** What the command palette finds on the cluster: asked for once typing pauses, a few of each kind. */
import { useDebouncedValue } from '@mantine/hooks';
import { queryOptions, useQueries, useQuery } from '@tanstack/react-query';
import { useLocation } from '@tanstack/react-router';
import { useAccess } from '../api/account';
import type { JsonObject } from '../api/json';
import type { Collection } from '../api/queries';
import { exchange, step, url } from '../api/request';
import { patternOf } from '../documents/search';
import type { Document } from '../documents/store';
import { documentTitle, titleField, titleSchema } from '../fields/titles';
import { buckets, type Entry, search } from '../files/files';
import { visible } from '../files/folders';
import { functions } from '../functions/functions';
import { nameOf, type User } from '../users/users';

const PAUSE_MS = 250;
const LETTERS_MIN = 2;
const LETTERS_MAX = 100;
/** Results of one kind, or of one collection or bucket. */
const SHOWN_MAX = 5;
const COLLECTIONS_MAX = 6;
const BUCKETS_MAX = 5;
/** A large collection may have looked at a part of its documents by then: that one finds nothing. */
const DOCUMENTS_MS_MAX = 400;
const FRESH_MS = 30_000;

/** Fields that may hold a title where no schema names one. */
const TITLES = ['name', 'title', 'label', 'email'];

export interface FoundDocument {
  collection: string;
  id: string;
  title: string;
}

const documentsOf = (collection: Collection, text: string) =>
  queryOptions({
    queryKey: ['palette', 'documents', collection.name, text],
    queryFn: async ({ signal }): Promise<FoundDocument[]> => {
      const { name, full_scans: scans } = collection;
      const schema = titleSchema(collection);
      const field = titleField(schema);
      const fields = field ? [field] : TITLES;
      const test: JsonObject = scans ? { $regex: patternOf(text) } : { $startsWith: text };
      const filter = { $or: [{ id: text }, ...fields.map((path) => ({ [path]: test }))] };
      const wanted = { filter, select: fields, limit: SHOWN_MAX, timeout_ms: DOCUMENTS_MS_MAX };
      const path = `/api/${step(name)}/query`;
      const { items } = await exchange<{ items: Document[] }>('POST', path, wanted, {}, signal);
      return items.map((document) => ({
        collection: name,
        id: document.id,
        title: documentTitle(document, schema),
      }));
    },
    retry: false,
    staleTime: FRESH_MS,
  });

const usersOf = (text: string) =>
  queryOptions({
    queryKey: ['palette', 'users', text],
    queryFn: async ({ signal }) => {
      const from = url('/auth/v1/admin/users', { filter: text, per_page: SHOWN_MAX });
      const { users } = await exchange<{ users: User[] }>('GET', from, undefined, {}, signal);
      return users.map((user) => ({ id: user.id, name: nameOf(user) }));
    },
    retry: false,
    staleTime: FRESH_MS,
  });

/** Files of all folders by any part of their names, and folders that begin with the text. */
const filesOf = (bucket: string, text: string) =>
  queryOptions({
    queryKey: ['palette', 'files', bucket, text],
    queryFn: async ({ signal }) => {
      const slash = text.lastIndexOf('/');
      const prefix = text.slice(0, Math.max(slash, 0));
      const wanted = { prefix, search: text.slice(slash + 1), limit: SHOWN_MAX };
      const path = `/storage/v1/object/list/${step(bucket)}`;
      const [entries, found] = await Promise.all([
        exchange<Entry[]>('POST', path, wanted, {}, signal),
        search(bucket, text, null, signal, SHOWN_MAX),
      ]);
      const folders = visible(entries)
        .filter(({ id }) => id === null)
        .map(({ name }) => ({ bucket, isFolder: true, name: prefix ? `${prefix}/${name}` : name }));
      const files = visible(found.objects).map(({ name }) => ({ bucket, isFolder: false, name }));
      return [...folders, ...files];
    },
    retry: false,
    staleTime: FRESH_MS,
  });

/** All that was found; kinds that the admin's role does not cover are not asked for. */
export function useFinder(query: string, collections: Collection[]) {
  const [settled] = useDebouncedValue(query.trim().slice(0, LETTERS_MAX), PAUSE_MS);
  const { pathname } = useLocation();
  // Closing the palette empties the query: nothing is asked any more.
  const isWanted = settled.length >= LETTERS_MIN && query.trim() !== '';
  const readsDocuments = useAccess('documents') !== 'none' && isWanted;
  const readsUsers = useAccess('users') !== 'none' && isWanted;
  const readsFiles = useAccess('files') !== 'none' && isWanted;
  const readsFunctions = useAccess('functions') !== 'none' && isWanted;

  // `cities/oslo` looks in collections that begin with `cities`; else the one in sight comes first.
  const slash = settled.indexOf('/');
  const named = collections.filter(
    ({ name }) => slash > 0 && name.startsWith(settled.slice(0, slash).trim()),
  );
  const text = named.length > 0 ? settled.slice(slash + 1).trim() : settled;
  const here = ({ name }: Collection) =>
    decodeURIComponent(pathname).endsWith(`/${name}`) ? 0 : 1;
  const all = named.length > 0 ? named : collections.toSorted((a, b) => here(a) - here(b));
  const looked = all.slice(0, COLLECTIONS_MAX);

  const documents = useQueries({
    queries: looked.map((collection) => ({
      ...documentsOf(collection, text),
      enabled: readsDocuments && text !== '',
    })),
    combine: (results) => results.flatMap(({ data = [] }) => data),
  });
  const users = useQuery({ ...usersOf(settled), enabled: readsUsers }).data ?? [];
  const there = useQuery({ ...buckets, enabled: readsFiles }).data ?? [];
  const files = useQueries({
    queries: there
      .slice(0, BUCKETS_MAX)
      .map(({ id }) => ({ ...filesOf(id, settled), enabled: readsFiles })),
    combine: (results) => results.flatMap(({ data = [] }) => data),
  });
  const deployed = useQuery({ ...functions, enabled: readsFunctions, refetchInterval: false });
  return {
    documents: isWanted ? documents : [],
    users: readsUsers ? users : [],
    files: readsFiles ? files : [],
    functions: readsFunctions
      ? (deployed.data ?? [])
          .map(({ name }) => name)
          .filter((name) => name.toLowerCase().includes(settled.toLowerCase()))
          .slice(0, SHOWN_MAX)
      : [],
    /** Collections whose documents were not looked at. */
    unlooked: readsDocuments ? all.length - looked.length : 0,
  };
}
