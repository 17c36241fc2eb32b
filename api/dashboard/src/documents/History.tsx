import { Button, Group, Loader, Stack, Text, Timeline } from '@mantine/core';
import { useInfiniteQuery, useQuery, useQueryClient } from '@tanstack/react-query';
import { useEffect, useRef } from 'react';
import { collection as collectionQuery } from '../api/queries';
import { documentTitle, titleSchema } from '../fields/titles';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { done, failed } from '../ui/notify';
import { Changes } from './Changes';
import { diff } from './diff';
import { history, restore, undo, type Version } from './store';

/** The versions of a document that are kept, newest first, each with what it changed. */
export function History(props: {
  collection: string;
  id: string;
  current: number | null;
  editable: boolean;
}) {
  const { collection, id, current, editable } = props;
  const client = useQueryClient();
  const { data, error, hasNextPage, fetchNextPage, isFetchingNextPage } = useInfiniteQuery({
    queryKey: ['history', collection, id],
    queryFn: ({ pageParam, signal }) => history(collection, id, pageParam, signal),
    initialPageParam: null as string | null,
    getNextPageParam: (last) => last.next_cursor,
    staleTime: 0,
  });
  const schema = titleSchema(useQuery(collectionQuery(collection)).data);
  // A new version joins those that are shown, however many these are.
  const read = useRef(current);
  useEffect(() => {
    if (read.current === current) return;
    read.current = current;
    void client.invalidateQueries({ queryKey: ['history', collection, id] });
  }, [client, collection, id, current]);
  if (!data) return error ? <Failure error={error} /> : <Loader size="sm" />;

  async function putBack(version: Version) {
    try {
      const { revision } = await restore(collection, version.document, current);
      const title = documentTitle(version.document, schema);
      done(`Restored ${title} to the version of ${time(version.document._updated_at)}`, () =>
        undo(collection, revision),
      );
      await client.invalidateQueries({ queryKey: ['document', collection, id] });
    } catch (failure) {
      failed(failure, 'Restore failed');
    }
  }

  const versions = data.pages.flatMap(({ items }) => items);
  // What a version changed is known once the one before it is read.
  const shown = hasNextPage && versions.length > 1 ? versions.slice(0, -1) : versions;
  return (
    <Stack>
      {error && <Failure error={error} />}
      {current === null && (
        <Text size="sm">
          This document was deleted.{' '}
          {versions.length > 0
            ? 'Its earlier versions are still available.'
            : 'No earlier versions are available.'}
        </Text>
      )}
      <Timeline bulletSize={12} lineWidth={2}>
        {shown.map((version, index) => {
          const before = versions[index + 1];
          const changes = before ? diff(before.document, version.document) : [];
          const isCurrent = version.document._revision === current;
          return (
            <Timeline.Item
              key={version.from}
              title={
                <Group justify="space-between">
                  <Text size="sm" fw={600}>
                    {time(version.document._updated_at)}
                  </Text>
                  {isCurrent ? (
                    <Text size="xs" c="dimmed">
                      current
                    </Text>
                  ) : (
                    editable && (
                      <Button size="compact-xs" variant="default" onClick={() => putBack(version)}>
                        Restore
                      </Button>
                    )
                  )}
                </Group>
              }
            >
              <Text size="xs" c="dimmed">
                revision {version.from}
              </Text>
              {before ? (
                <Changes collection={collection} changes={changes} />
              ) : (
                !hasNextPage && (
                  <Text size="sm">
                    {version.document._created_at === version.document._updated_at
                      ? 'created'
                      : 'oldest retained version'}
                  </Text>
                )
              )}
            </Timeline.Item>
          );
        })}
      </Timeline>
      {hasNextPage && (
        <Button
          size="xs"
          variant="default"
          loading={isFetchingNextPage}
          onClick={() => fetchNextPage()}
        >
          Older versions
        </Button>
      )}
    </Stack>
  );
}
