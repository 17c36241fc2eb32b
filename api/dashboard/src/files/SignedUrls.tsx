import { Button, Group, Stack, Table } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { attempt } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { revoke, signedUrls } from './files';
import { RevokeLinks } from './RevokeLinks';

/** Signed links to files of a bucket. Those for an hour or less have no list, but end as well. */
export function SignedUrls({ bucket, editable }: { bucket: string; editable: boolean }) {
  return (
    <Stack gap="sm">
      {editable && (
        <Group>
          <RevokeLinks bucket={bucket} />
        </Group>
      )}
      <StoredUrls bucket={bucket} editable={editable} />
    </Stack>
  );
}

function StoredUrls({ bucket, editable }: { bucket: string; editable: boolean }) {
  const client = useQueryClient();
  const { data, error } = useQuery(signedUrls(bucket));
  if (error) return <Failure error={error} />;
  if (data?.length === 0)
    return (
      <Empty title="No signed URLs">
        To create one, open a file and select “Create URL”. URLs that are valid for more than an
        hour are listed here and can be revoked individually.
      </Empty>
    );
  return (
    <Table.ScrollContainer minWidth={560} className="card">
      <Table>
        <Table.Thead>
          <Table.Tr>
            <Table.Th>File</Table.Th>
            <Table.Th>Expires</Table.Th>
            <Table.Td />
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {data?.map((one) => (
            <Table.Tr key={one.id}>
              <Table.Td>{one.name}</Table.Td>
              <Table.Td>{time(one.expires_at)}</Table.Td>
              <Table.Td className="number">
                {editable && (
                  <Button
                    size="compact-xs"
                    variant="default"
                    onClick={() =>
                      attempt(
                        async () => {
                          await revoke(one.id);
                          await client.invalidateQueries({ queryKey: ['files', bucket, 'signed'] });
                        },
                        `Revoked the signed URL for ${one.name}`,
                        'Could not revoke the URL',
                      )
                    }
                  >
                    Revoke
                  </Button>
                )}
              </Table.Td>
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}
