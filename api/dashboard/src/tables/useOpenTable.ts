import { useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { definitions } from '../sql/sql';
import { findByName, type QualifiedName } from './relations';

/** Opens a table that was just created or renamed. The server chooses its collection's name. */
export function useOpenTable(): (table: QualifiedName) => Promise<void> {
  const client = useQueryClient();
  const navigate = useNavigate();
  return async (table) => {
    const defined = await client.fetchQuery({ ...definitions, staleTime: 0 }).catch(() => null);
    const collection = findByName(defined?.tables ?? [], table)?.collection;
    if (collection) await navigate({ to: '/collections/$collection', params: { collection } });
    else await navigate({ to: '/collections' });
  };
}
