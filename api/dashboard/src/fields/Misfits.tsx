import { Text } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { at, type JsonObject, stringify } from '../api/json';
import { preview } from '../documents/columns';
import { countOf, list } from '../documents/store';
import { plural } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import type { FieldDefinition } from './definition';
import { misfitFilter } from './misfits';
import { documentTitle } from './titles';

/** Documents that are named. */
const NAMED_MAX = 3;

/** Which documents do not fit a changed field, before it is saved. */
export function Misfits(props: {
  collection: string;
  schema: unknown;
  field: FieldDefinition;
  before: FieldDefinition | undefined;
}) {
  const { collection, schema, field, before } = props;
  const wanted = misfitFilter(field, before);
  // Not with every letter that is typed.
  const [filter] = useDebouncedValue(wanted ? stringify(wanted) : '', 400);
  const { data } = useQuery({
    queryKey: ['documents', collection, 'misfits', filter],
    queryFn: async ({ signal }) => {
      const [count, { items }] = await Promise.all([
        countOf(collection, { filter }, signal),
        list(collection, { filter }, null, signal, NAMED_MAX),
      ]);
      return { count, items };
    },
    enabled: filter !== '',
    // A collection may forbid the search: the schema's own check still follows.
    retry: false,
  });
  if (!wanted || !data || data.count === 0) return null;
  return (
    <Text size="xs" className="warning">
      {plural(data.count, 'document violates', 'documents violate')} these rules:{' '}
      {data.items.map((document, index) => (
        <span key={document.id}>
          {index > 0 && ', '}
          <PageLink
            size="xs"
            to="/collections/$collection"
            params={{ collection }}
            search={{ doc: document.id }}
          >
            {documentTitle(document, schema)}
          </PageLink>{' '}
          ({preview(at(document as JsonObject, field.name)) || 'not set'})
        </span>
      ))}
      {data.count > data.items.length && ' …'}
    </Text>
  );
}
