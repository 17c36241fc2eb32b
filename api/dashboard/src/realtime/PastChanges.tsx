import { Button, Group, Select, Stack, Table, Text } from '@mantine/core';
import { useInfiniteQuery, useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { collection as collectionQuery, collections } from '../api/queries';
import { Changes } from '../documents/Changes';
import { diff } from '../documents/diff';
import { type Event, list } from '../documents/store';
import { documentTitle, titleSchema } from '../fields/titles';
import { collectionFields, exampleFilter } from '../policies/fields';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { changesBefore, feedOf } from './past';

const route = getRouteApi('/realtime');
const KINDS: Record<string, string> = {
  insert: 'inserted',
  update: 'changed',
  delete: 'deleted',
};

/** Changes that are drawn at once: an import has hundreds in one revision. */
const DRAWN = 60;

/** What has changed in a collection, the newest first. */
export function PastChanges() {
  const { collection: chosen } = route.useSearch();
  const navigate = route.useNavigate();
  const known = useQuery(collections).data ?? [];
  const collection = chosen ?? known[0]?.name ?? '';
  const [filter, setFilter] = useState('');
  const [drawn, setDrawn] = useState(DRAWN);
  const fields = useQuery(collectionFields(collection)).data;
  const { data, error, fetchNextPage, hasNextPage, isFetching, refetch } = useInfiniteQuery({
    queryKey: ['realtime', 'past', collection, filter],
    queryFn: async ({ pageParam, signal }) => {
      const before = pageParam ?? (await list(collection, {}, null, signal, 1)).revision + 1;
      return changesBefore(before, feedOf(collection, filter, signal));
    },
    initialPageParam: null as number | null,
    getNextPageParam: ({ before }) => before,
    enabled: collection !== '',
    retry: false,
  });
  const items = data?.pages.flatMap((page) => page.items) ?? [];

  function showOlder() {
    setDrawn(drawn + DRAWN);
    if (hasNextPage && items.length < drawn + DRAWN) fetchNextPage();
  }

  return (
    <Stack>
      <Group align="flex-end" gap="sm">
        <Select
          size="xs"
          label="Collection"
          data={known.map(({ name }) => name)}
          value={collection || null}
          onChange={(to) =>
            navigate({
              search: (before) => ({ ...before, collection: to ?? undefined }),
              replace: true,
            })
          }
          allowDeselect={false}
          searchable
        />
        <FilterInput
          label="Filter"
          width={320}
          value={filter}
          onChange={setFilter}
          placeholder={exampleFilter(fields)}
        />
        <Button size="xs" variant="default" onClick={() => refetch()} loading={isFetching}>
          Refresh
        </Button>
      </Group>
      {error && <Failure error={error} title="Query failed" />}
      {data && items.length === 0 && (
        <Empty title="No changes">
          Choose another collection or an earlier time. Changes are available for the history
          retention period of the collection.
        </Empty>
      )}
      {items.length > 0 && (
        <Table.ScrollContainer minWidth={900} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Time</Table.Th>
                <Table.Th>Event</Table.Th>
                <Table.Th>Document</Table.Th>
                <Table.Th>Fields</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {items.slice(0, drawn).map((event) => (
                <Change
                  key={`${event.revision} ${event.id}`}
                  collection={collection}
                  event={event}
                />
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {(hasNextPage || items.length > drawn) && (
        <Button
          size="xs"
          variant="default"
          onClick={showOlder}
          loading={isFetching}
          style={{ alignSelf: 'flex-start' }}
        >
          Older changes
        </Button>
      )}
    </Stack>
  );
}

function Change({ collection, event }: { collection: string; event: Event }) {
  const { type, id, document, previous, revision } = event;
  const { data: described } = useQuery(collectionQuery(collection));
  return (
    <Table.Tr style={{ verticalAlign: 'top' }}>
      <Table.Td style={{ whiteSpace: 'nowrap' }}>
        {document ? time(document._updated_at) : `revision ${revision}`}
      </Table.Td>
      <Table.Td>{KINDS[type] ?? type}</Table.Td>
      <Table.Td>
        <PageLink
          size="sm"
          to="/collections/$collection"
          params={{ collection }}
          search={{ doc: id, tab: 'history' }}
        >
          {documentTitle({ ...(document ?? previous), id }, titleSchema(described))}
        </PageLink>
      </Table.Td>
      <Table.Td>
        {type === 'delete' ? (
          <Text size="sm" c="dimmed">
            –
          </Text>
        ) : (
          <Changes collection={collection} changes={diff(previous ?? {}, document ?? {})} />
        )}
      </Table.Td>
    </Table.Tr>
  );
}
