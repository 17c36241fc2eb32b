import { Drawer, Loader, Stack, Table, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { description } from '../api/description';
import { describeSource } from '../logs/entries';
import { fieldText, type LogRecord, recordsOf, requestText } from '../telemetry/records';
import { SearchedTo } from '../telemetry/SearchedTo';
import { Failure } from '../ui/Failure';
import { duration, time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { CallerName } from '../users/CallerName';
import { Stages } from './Stages';

/** The fields of a log entry that are shown if present, and their labels. */
const DETAILS = [
  ['function', 'Function'],
  ['bucket', 'Bucket'],
  ['code', 'Error code'],
  ['sqlstate', 'SQLSTATE'],
  ['constraint', 'Constraint'],
  ['line', 'SQL line'],
  ['sent_by', 'Sent by function'],
] as const;

/** What an error code means and what to do, as the API describes it. */
function useMeaning(code: string): string | undefined {
  const { data } = useQuery(description);
  const problem = data?.components?.schemas?.Problem as
    | { properties?: { code?: { description?: string } } }
    | undefined;
  const rows = problem?.properties?.code?.description?.split('\n') ?? [];
  const row = rows.find((one) => one.startsWith(`- \`${code}\` `));
  return row?.slice(row.indexOf(': ') + 2);
}

/** One request: why it failed, what it waited for, and all that any node knows of it. */
export function RequestPanel({ id, onClose }: { id: string; onClose: () => void }) {
  const { data, error } = useQuery(recordsOf(id));
  const all = data?.items.toReversed() ?? [];
  const request = all.find(({ name }) => name === 'request');
  return (
    <Drawer
      opened
      onClose={onClose}
      position="right"
      size="lg"
      title="Request"
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      {error && <Failure error={error} />}
      {!data && !error && <Loader size="sm" />}
      {data && (
        <Stack>
          {request && <Reason request={request} />}
          {request && <Stages request={request} />}
          <Title order={2}>Logs from all nodes</Title>
          {all.length === 0 && (
            <Text size="sm">
              No log entries found. Successful requests are not logged, and identical failures
              within a minute may only be counted.
            </Text>
          )}
          <Stack gap={4}>
            {all.map((record) => (
              <Text
                size="sm"
                key={`${record.time} ${record.node}`}
                style={{ whiteSpace: 'pre-wrap', overflowWrap: 'anywhere' }}
              >
                <Text span inherit c="dimmed">
                  {time(record.time)} node {record.node}{' '}
                </Text>
                {describeSource(record.name)}: {record.text}
              </Text>
            ))}
          </Stack>
          <SearchedTo pages={[data]} />
          <Text size="xs" c="dimmed">
            {id}
          </Text>
        </Stack>
      )}
    </Drawer>
  );
}

function Reason({ request }: { request: LogRecord }) {
  const [status, code] = [fieldText(request, 'status'), fieldText(request, 'code')];
  const meaning = useMeaning(code);
  const collection = fieldText(request, 'collection');
  const managesPolicies = useAccess('collections') !== 'none';
  const isRefused = ['401', '403'].includes(status) && collection && managesPolicies;
  const rows: [string, React.ReactNode][] = [
    ['Request', requestText(request)],
    ['Status', status],
    ['Duration', duration(Number(fieldText(request, 'ms')))],
    ['Node', request.node],
    ['Caller', request.caller ? <CallerName key="by" id={request.caller} /> : '–'],
  ];
  if (collection) rows.splice(1, 0, ['Collection', collection]);
  const mistakes = fieldText(request, 'mistakes');
  if (mistakes) rows.push(['Invalid fields', mistakes]);
  for (const [field, label] of DETAILS) {
    const value = fieldText(request, field);
    if (value) rows.push([label, value]);
  }
  const message = fieldText(request, 'message');
  const invoked = fieldText(request, 'route').startsWith('/functions/');
  const name = fieldText(request, 'function');
  return (
    <Stack gap="xs">
      <Title order={2}>{request.text}</Title>
      {message && (
        <Text fw={600} style={{ overflowWrap: 'anywhere' }}>
          {message}
        </Text>
      )}
      {message.includes('…') && (
        <Text size="xs" c="dimmed">
          Values are shown as … because they are never logged.
        </Text>
      )}
      {meaning && !message && <Text size="sm">{meaning}</Text>}
      {invoked && name && (
        <PageLink size="sm" to="/functions/$name" params={{ name }} search={{ tab: 'logs' }}>
          View the logs of {name}
        </PageLink>
      )}
      {isRefused && (
        <PageLink
          size="sm"
          to="/collections/$collection"
          params={{ collection }}
          search={{ tab: 'policies' }}
        >
          Test this request against the policies of {collection}
        </PageLink>
      )}
      <Table withRowBorders={false} verticalSpacing={2} horizontalSpacing={0}>
        <Table.Tbody>
          {rows.map(([name, value]) => (
            <Table.Tr key={name}>
              <Table.Th w={130} fw={400} c="dimmed">
                {name}
              </Table.Th>
              <Table.Td>{value}</Table.Td>
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Stack>
  );
}
