import { Button, Group, Loader, Stack, Table, Text } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useEditable } from '../frame/settings';
import { ButtonLink } from '../ui/ButtonLink';
import { attempt, confirm } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { count, plural, time } from '../ui/format';
import { discardRequests, failedRequests, retryRequest } from './sql';

/** The HTTP requests from SQL that have failed at least once. */
export function FailedRequests() {
  const client = useQueryClient();
  const canWrite = useEditable('sql');
  const { data, error } = useQuery(failedRequests);
  if (!data) return error ? <Failure error={error} /> : <Loader size="sm" />;
  if (data.length === 0)
    return (
      <Empty
        title="No failed HTTP requests"
        action={<ButtonLink to="/sql">Open the editor</ButtonLink>}
      >
        Requests from <code>net.http_post</code> and database webhooks appear here when they fail.
      </Empty>
    );
  const reload = () => client.invalidateQueries({ queryKey: failedRequests.queryKey });
  const retry = (id: string) =>
    attempt(() => retryRequest(id).then(reload), 'Retry scheduled', 'Could not retry');
  const discard = () =>
    confirm({
      title: `Discard ${plural(data.length, 'failed request')}?`,
      text: 'Discarded requests are never sent again, even if a retry is scheduled.',
      action: 'Discard',
      message: 'Discarded the failed requests',
      work: () => discardRequests().then(reload),
    });
  return (
    <Stack gap="sm" maw={1100}>
      <Group justify="space-between" gap="xs">
        <Text size="sm" c="dimmed">
          Retries stop after two days. Failed requests are retained for a week.
        </Text>
        {canWrite && (
          <Button size="xs" variant="default" onClick={discard}>
            Discard all
          </Button>
        )}
      </Group>
      <Table.ScrollContainer minWidth={760} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Created</Table.Th>
              <Table.Th>Request</Table.Th>
              <Table.Th>Last error</Table.Th>
              <Table.Th className="number">Attempts</Table.Th>
              <Table.Th>Next attempt</Table.Th>
              <Table.Td />
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody style={{ whiteSpace: 'nowrap' }}>
            {data.map((request) => (
              <Table.Tr key={request.id}>
                <Table.Td>{time(request.created_at)}</Table.Td>
                <Table.Td title={`webhook-id: ${request.id}`}>
                  {request.method} {request.origin}
                </Table.Td>
                <Table.Td miw={180} style={{ whiteSpace: 'normal', overflowWrap: 'anywhere' }}>
                  {request.error}
                </Table.Td>
                <Table.Td className="number">{count(request.attempts)}</Table.Td>
                <Table.Td>{request.next_at ? time(request.next_at) : 'None'}</Table.Td>
                <Table.Td className="number">
                  {canWrite && (
                    <Button size="compact-xs" variant="default" onClick={() => retry(request.id)}>
                      Retry
                    </Button>
                  )}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
    </Stack>
  );
}
