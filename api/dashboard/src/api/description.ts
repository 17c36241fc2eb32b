/** What this node's version of the API can do: pages offer nothing that it lacks. */
import { queryOptions, useQuery } from '@tanstack/react-query';
import { read } from './request';

export interface Description {
  paths: Record<string, Record<string, { parameters?: { name: string }[] }>>;
  components?: { schemas?: Record<string, { properties?: Record<string, unknown> }> };
}

/** Only its names: every page needs them. */
export const outline = queryOptions({
  queryKey: ['description', 'outline'],
  queryFn: ({ signal }) => read<Description>('/openapi.json?outline=true', signal),
  staleTime: Number.POSITIVE_INFINITY,
});

export const description = queryOptions({
  queryKey: ['description'],
  queryFn: ({ signal }) => read<Description>('/openapi.json', signal),
  staleTime: Number.POSITIVE_INFINITY,
});

/** Whether the API has an operation, by its path and method. */
export function useOperation(method: string, path: string): boolean {
  return useQuery(outline).data?.paths[path]?.[method] !== undefined;
}

/** Whether a `GET` takes a parameter. */
export function useParameter(path: string, name: string): boolean {
  const parameters = useQuery(outline).data?.paths[path]?.get?.parameters;
  return parameters?.some((parameter) => parameter.name === name) ?? false;
}

/** Whether a value of the API has a field, by the name of its schema. */
export function useField(schema: string, field: string): boolean {
  const schemas = useQuery(outline).data?.components?.schemas;
  return schemas?.[schema]?.properties?.[field] !== undefined;
}
