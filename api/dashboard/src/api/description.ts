/** The OpenAPI document of this node. */
import { queryOptions } from '@tanstack/react-query';
import { read } from './request';

export interface Description {
  components?: { schemas?: Record<string, { properties?: Record<string, unknown> }> };
}

export const description = queryOptions({
  queryKey: ['description'],
  queryFn: ({ signal }) => read<Description>('/openapi.json', signal),
  staleTime: Number.POSITIVE_INFINITY,
});
