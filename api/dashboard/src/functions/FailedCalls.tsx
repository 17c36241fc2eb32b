import { Button, Stack, Table, Title } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { attempt } from '../ui/confirm';
import { plural, time } from '../ui/format';
import { type FailedCall, failures, resend } from './functions';

/** Calls of triggers that have failed, each to be made again. */
export function FailedCalls(props: { title: string; name: string; editable: boolean }) {
  const { title, name, editable } = props;
  const client = useQueryClient();
  const { data } = useQuery(failures(name));
  if (!data || data.length === 0) return null;
  const again = (call: FailedCall) =>
    attempt(
      async () => {
        await resend(name, call.id);
        await client.invalidateQueries({ queryKey: ['functions', name] });
      },
      'Retry started',
      'Could not retry',
    );
  return (
    <Stack gap="xs">
      <Title order={2}>{title}</Title>
      <Table.ScrollContainer minWidth={700} className="card">
        <Table>
          <Table.Tbody>
            {data.map((call) => (
              <Table.Tr key={call.id}>
                <Table.Td>{time(call.created_at)}</Table.Td>
                <Table.Td>{call.cause}</Table.Td>
                <Table.Td style={{ overflowWrap: 'anywhere' }}>{call.error}</Table.Td>
                <Table.Td>
                  {plural(call.attempts, 'attempt')}
                  {call.next_at ? `, next attempt ${time(call.next_at)}` : ', retries exhausted'}
                </Table.Td>
                <Table.Td className="number">
                  {editable && (
                    <Button size="compact-xs" variant="default" onClick={() => again(call)}>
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
