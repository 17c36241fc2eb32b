/** Saved scripts, which the cluster stores with the saved queries of the Queries page. */
import { queryOptions } from '@tanstack/react-query';
import { read, step, write } from '../api/request';

export interface SavedScript {
  name: string;
  sql: string;
}

const PATH = '/admin/saved-queries';
/** Keeps a script from replacing a saved query of the same name. */
const ID_PREFIX = 'sql:';

export const savedScripts = queryOptions({
  queryKey: ['saved-queries', 'sql'],
  queryFn: async ({ signal }): Promise<SavedScript[]> => {
    const { items } = await read<{ items: { id: string; query: { sql?: unknown } }[] }>(
      PATH,
      signal,
    );
    return items.flatMap(({ id, query: { sql } }) =>
      id.startsWith(ID_PREFIX) && typeof sql === 'string'
        ? [{ name: id.slice(ID_PREFIX.length), sql }]
        : [],
    );
  },
});

export const saveScript = ({ name, sql }: SavedScript) =>
  write('PUT', `${PATH}/${step(ID_PREFIX + name)}`, { query: { sql } });

export const deleteScript = (name: string) => write('DELETE', `${PATH}/${step(ID_PREFIX + name)}`);
