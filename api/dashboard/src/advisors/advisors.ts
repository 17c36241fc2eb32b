import { queryOptions } from '@tanstack/react-query';
import { read, type Schemas } from '../api/request';

/** The findings of the advisors, and the production readiness list. */
export const advisors = queryOptions({
  queryKey: ['advisors'],
  queryFn: ({ signal }) => read<Schemas['AdvisorReport']>('/admin/advisors', signal),
  refetchInterval: 30_000,
});
