import { Button, Group, Loader, Stack, Text } from '@mantine/core';
import { useInfiniteQuery } from '@tanstack/react-query';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { count, plural } from '../ui/format';
import { EntryTable } from './EntryTable';
import { search } from './files';
import { visible } from './folders';

/** Files of the whole bucket in whose names or folders a text occurs. */
export function SearchResults(props: { bucket: string; text: string; folder: string }) {
  const { bucket, text, folder } = props;
  const found = useInfiniteQuery({
    queryKey: ['files', bucket, 'search', text],
    queryFn: ({ pageParam, signal }) => search(bucket, text, pageParam, signal),
    initialPageParam: null as string | null,
    getNextPageParam: ({ hasNext, nextCursor }) => (hasNext ? nextCursor : undefined),
  });
  if (found.error) return <Failure error={found.error} />;
  if (!found.data) return <Loader size="sm" />;
  const entries = visible(found.data.pages.flatMap(({ objects }) => objects));
  const searched = found.data.pages.reduce((sum, page) => sum + page.searched, 0);
  return (
    <Stack gap="sm">
      <Group gap="sm" role="status">
        <Text size="sm" c="dimmed">
          {plural(entries.length, 'file')} found
          {found.hasNextPage
            ? ` among the first ${count(searched)} in this bucket`
            : ' in this bucket'}
        </Text>
        {found.hasNextPage && (
          <Button
            size="compact-xs"
            variant="default"
            loading={found.isFetchingNextPage}
            onClick={() => found.fetchNextPage()}
          >
            Continue searching
          </Button>
        )}
      </Group>
      {entries.length > 0 ? (
        <EntryTable bucket={bucket} folder="" opened={folder} entries={entries} />
      ) : (
        <Empty title="No files found">
          The search matches any part of a file or folder name, ignoring case.
        </Empty>
      )}
    </Stack>
  );
}
