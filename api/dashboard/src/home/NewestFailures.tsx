import { Group, Stack, Table, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Cause } from '../requests/Cause';
import { statusClass } from '../requests/status';
import { usePeriod } from '../telemetry/period';
import { fieldText, newestFailures, requestText } from '../telemetry/records';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { PageLink } from '../ui/PageLink';

const SHOWN = 5;
/** Requests that are looked at: those to admin routes are left out. */
const LOOKED_AT = 50;
const OF_APPS = /^\/(api|rest|auth|storage|functions|realtime|transactions)(\/|$)/;

/** The newest failed requests, each with a link to why. */
export function NewestFailures() {
  const [period] = usePeriod();
  const { data, error } = useQuery(newestFailures(period, LOOKED_AT));
  if (!data) return <Failure error={error} title="Could not load recent errors" />;
  const items = data.items.filter((one) => OF_APPS.test(fieldText(one, 'route'))).slice(0, SHOWN);
  const isAll = data.next_cursor === null && data.unanswered.length === 0;
  return (
    <Stack className="card" gap={0} component="section" aria-label="Recent errors">
      <Group justify="space-between" p="sm">
        <Title order={2}>Recent errors</Title>
        <PageLink to="/requests" size="sm">
          View all failed and slow requests
        </PageLink>
      </Group>
      {items.length === 0 ? (
        <Text size="sm" c="dimmed" px="sm" pb="sm">
          {isAll
            ? 'No app requests failed in this period.'
            : 'No app errors in the most recent log entries.'}
        </Text>
      ) : (
        <Table.ScrollContainer minWidth={480}>
          <Table>
            <Table.Tbody>
              {items.map((record) => (
                <Table.Tr key={`${record.time} ${record.node} ${record.request_id}`}>
                  <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(record.time)}</Table.Td>
                  <Table.Td>
                    <strong className={statusClass(fieldText(record, 'status'))}>
                      {fieldText(record, 'status')}
                    </strong>
                  </Table.Td>
                  <Table.Td>
                    <PageLink
                      size="sm"
                      to="/requests"
                      search={record.request_id ? { request: record.request_id } : {}}
                    >
                      {record.text}
                    </PageLink>
                    <Cause record={record} />
                  </Table.Td>
                  <Table.Td>{requestText(record)}</Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
    </Stack>
  );
}
