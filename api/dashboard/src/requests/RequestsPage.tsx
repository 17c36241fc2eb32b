import { Button, Group, Loader, Select, Stack, Table, Text } from '@mantine/core';
import { useInfiniteQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { usePeriod } from '../telemetry/period';
import { fieldText, type LogRecord, records, requestText } from '../telemetry/records';
import { SearchedTo } from '../telemetry/SearchedTo';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { count, duration, time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { CallerName } from '../users/CallerName';
import { callerOfId, useNamedId } from '../users/callerId';
import { Cause } from './Cause';
import { RequestPanel } from './RequestPanel';
import { statusClass } from './status';

const route = getRouteApi('/requests');
const STATUSES = ['4xx', '5xx', '401', '403', '404', '409', '422', '429', '500', '503'];

/** Requests that failed or were slow, on all nodes. */
export function RequestsPage() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const [period] = usePeriod();
  const { status, caller, text, request } = search;
  const { id, isLooking } = useNamedId(caller, true);
  const filter = { name: 'request', status, caller: id && callerOfId(id), text };
  const { data, error, hasNextPage, fetchNextPage, isFetchingNextPage } = useInfiniteQuery({
    ...records(filter, period),
    enabled: !isLooking,
  });
  const found = data?.pages.flatMap((page) => page.items) ?? [];
  const set = (name: string) => (value: string) =>
    navigate({ search: (before) => ({ ...before, [name]: value || undefined }), replace: true });
  return (
    <Stack maw={1200}>
      <PageHeader title="Requests" description="Failed and slow requests, with their causes.">
        <PeriodPicker />
      </PageHeader>
      <Group align="flex-end" gap="sm">
        <Select
          size="xs"
          w={110}
          label="Status"
          placeholder="all"
          data={STATUSES}
          value={status ?? null}
          onChange={(to) => set('status')(to ?? '')}
          clearable
        />
        <FilterInput
          label="Search"
          value={text}
          onChange={set('text')}
          placeholder="Route, function, error code or ID"
          width={260}
        />
        <FilterInput
          label="Caller"
          value={caller}
          onChange={set('caller')}
          placeholder="Email, key or ID"
        />
      </Group>
      {error && <Failure error={error} />}
      {data && found.length === 0 && !hasNextPage && (
        <Empty
          title="No failed or slow requests"
          action={<ButtonLink to="/logs">View all logs</ButtonLink>}
        >
          Requests in this period that failed or took longer than a second appear here. To look
          further back, choose a longer period.
        </Empty>
      )}
      {found.length > 0 && (
        <Table.ScrollContainer minWidth={820} className="card">
          <Table highlightOnHover>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Time</Table.Th>
                <Table.Th>Status</Table.Th>
                <Table.Th>Request</Table.Th>
                <Table.Th>Result</Table.Th>
                <Table.Th className="number">Duration</Table.Th>
                <Table.Th>Caller</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {found.map((record) => (
                <Row
                  key={`${record.time} ${record.node}`}
                  record={record}
                  onOpen={() => set('request')(record.request_id ?? '')}
                />
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      <SearchedTo pages={data?.pages} />
      {hasNextPage && (
        <Group>
          <Button
            size="xs"
            variant="default"
            onClick={() => fetchNextPage()}
            loading={isFetchingNextPage}
          >
            Search older entries
          </Button>
        </Group>
      )}
      {!data && !error && <Loader size="sm" />}
      {request && <RequestPanel id={request} onClose={() => set('request')('')} />}
    </Stack>
  );
}

function Row({ record, onOpen }: { record: LogRecord; onOpen: () => void }) {
  const status = fieldText(record, 'status');
  const repeated = Number(fieldText(record, 'repeated'));
  return (
    <Table.Tr>
      <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(record.time)}</Table.Td>
      <Table.Td>
        <strong className={statusClass(status)}>{status}</strong>
      </Table.Td>
      <Table.Td>
        <Button size="compact-sm" variant="subtle" fw={400} px={0} onClick={onOpen}>
          {requestText(record)}
        </Button>
        {fieldText(record, 'client') === 'dashboard' && (
          <Text size="xs" c="dimmed">
            from the dashboard
          </Text>
        )}
      </Table.Td>
      <Table.Td>
        {record.text}
        <Cause record={record} />
        {repeated > 1 && (
          <Text size="xs" c="dimmed">
            and {count(repeated - 1)} similar within a minute
          </Text>
        )}
      </Table.Td>
      <Table.Td className="number">{duration(Number(fieldText(record, 'ms')))}</Table.Td>
      <Table.Td>{record.caller ? <CallerName id={record.caller} /> : '–'}</Table.Td>
    </Table.Tr>
  );
}
