import { Alert, Badge, Button, Stack, Table } from '@mantine/core';
import { IconPlus } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { useOpening } from '../frame/opening';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { bytes, count } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { BucketSettings } from './BucketSettings';
import { type Bucket, buckets, use } from './files';

/** All buckets, with what they hold. */
export function Buckets({ editable }: { editable: boolean }) {
  const { data, error } = useQuery(buckets);
  const used = useQuery(use).data;
  const [edited, setEdited] = useState<Bucket | 'new' | null>(null);
  useOpening('new', () => editable && setEdited('new'));
  const missing = used?.nodes.filter(({ chunks_missing }) => chunks_missing > 0) ?? [];
  return (
    <Stack>
      <PageHeader
        title="Buckets"
        description="Store and serve files, such as images and attachments."
      >
        {editable && (
          <Button size="xs" leftSection={<IconPlus size={14} />} onClick={() => setEdited('new')}>
            New bucket
          </Button>
        )}
      </PageHeader>
      {missing.length > 0 && (
        <Alert color="red" title="File content is missing">
          {missing
            .map(
              ({ id, chunks_missing }) =>
                `Node ${id} is missing ${chunks_missing} chunks that no other node has.`,
            )
            .join(' ')}{' '}
          Start any nodes that are down, or restore the files from a backup.
        </Alert>
      )}
      {error && <Failure error={error} />}
      {data?.length === 0 && (
        <Empty
          title="No buckets yet"
          action={
            editable && (
              <ButtonLink to="/files" hash="new">
                Create your first bucket
              </ButtonLink>
            )
          }
        >
          A bucket stores files and replicates them to every node. Anyone can read files in a public
          bucket.
        </Empty>
      )}
      {data && data.length > 0 && (
        <Table.ScrollContainer minWidth={620} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Access</Table.Th>
                <Table.Th className="number">Files</Table.Th>
                <Table.Th className="number">Size</Table.Th>
                <Table.Th className="number">Quota</Table.Th>
                <Table.Td />
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.map((bucket) => {
                const figures = used?.buckets.find(({ id }) => id === bucket.id);
                return (
                  <Table.Tr key={bucket.id}>
                    <Table.Td>
                      <PageLink size="sm" to="/files" search={{ bucket: bucket.id }}>
                        {bucket.id}
                      </PageLink>
                    </Table.Td>
                    <Table.Td>
                      <Badge
                        size="sm"
                        variant="dot"
                        color={bucket.public ? 'orange' : 'gray'}
                        tt="none"
                      >
                        {bucket.public ? 'public' : 'private'}
                      </Badge>
                    </Table.Td>
                    <Table.Td className="number">{figures ? count(figures.objects) : '–'}</Table.Td>
                    <Table.Td className="number">{bytes(figures?.bytes)}</Table.Td>
                    <Table.Td className="number">{bytes(bucket.quota_bytes)}</Table.Td>
                    <Table.Td className="number">
                      {editable && (
                        <Button
                          size="compact-xs"
                          variant="default"
                          onClick={() => setEdited(bucket)}
                          aria-label={`Settings for ${bucket.id}`}
                        >
                          Settings
                        </Button>
                      )}
                    </Table.Td>
                  </Table.Tr>
                );
              })}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {edited && (
        <BucketSettings
          bucket={edited === 'new' ? undefined : edited}
          onClose={() => setEdited(null)}
        />
      )}
    </Stack>
  );
}
