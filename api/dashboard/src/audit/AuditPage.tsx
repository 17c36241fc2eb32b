import { Button, Group, Loader, Stack, Table, Text, TextInput } from '@mantine/core';
import { useInfiniteQuery, useMutation } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import type { Json } from '../api/json';
import { exchange, read, type Schemas, url } from '../api/request';
import { localTime } from '../fields/values';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { useTypedFilter } from '../ui/useTypedFilter';
import { CallerName } from '../users/CallerName';
import { callerOfId, useNamedId } from '../users/callerId';
import { detailText } from './detail';

const route = getRouteApi('/audit');
/** Actions that the log knows; others can be typed. */
const ACTIONS = [
  'sign_in',
  'sign_out',
  'user_created',
  'user_changed',
  'user_deleted',
  'user_invited',
  'link_generated',
  'link_used',
  'operator_granted',
  'sessions_ended',
  'api_key_created',
  'api_key_revoked',
  'settings_changed',
  'node_settings_changed',
  'node_settings_persisted',
  'backup_deleted',
  'signing_keys_rotated',
  'policy_created',
  'policy_changed',
  'policy_dropped',
  'collection_created',
  'collection_changed',
  'collection_dropped',
  'index_created',
  'index_dropped',
  'index_rebuild_started',
  'documents_written',
  'documents_read',
  'sql_defined',
  'sql_executed',
  'sql_run_as_user',
  'node_promoted',
  'node_drained',
  'node_made_voter',
  'node_paused',
  'node_resumed',
  'node_restarted',
  'node_removed',
  'node_replaced',
  'scrub_started',
  'backup_downloaded',
  'database_dumped',
  'alert_rule_changed',
  'alert_receiver_changed',
  'alert_silenced',
  'bucket_created',
  'bucket_changed',
  'bucket_deleted',
  'signed_urls_revoked',
  's3_key_created',
  's3_key_revoked',
  'function_deployed',
  'function_changed',
  'function_rolled_back',
  'function_deleted',
  'secrets_changed',
  'invocation_discarded',
  'job_scheduled',
  'job_cancelled',
  'webhook_changed',
  'webhook_deleted',
];

interface Entry {
  id: string;
  time: string;
  action: string;
  actor: string;
  target: string;
  detail?: Json;
}

interface Page {
  items: Entry[];
  next_cursor: string | null;
}

/** Who signed in, and who changed rights, keys and settings. */
export function AuditPage() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const actor = useNamedId(search.actor, true);
  // A collection may have the name of a key.
  const target = useNamedId(search.target, false);
  const { data, error, hasNextPage, fetchNextPage, isFetchingNextPage } = useInfiniteQuery({
    queryKey: ['audit', search, actor.id, target.id],
    queryFn: ({ pageParam, signal }) => {
      const named = { actor: actor.id && callerOfId(actor.id), target: target.id };
      const from = url('/admin/audit', { ...search, ...named, cursor: pageParam || undefined });
      return exchange<Page>('GET', from, undefined, {}, signal);
    },
    initialPageParam: '',
    getNextPageParam: (page) => page.next_cursor,
    enabled: !actor.isLooking && !target.isLooking,
  });
  const entries = data?.pages.flatMap((page) => page.items) ?? [];
  const set = (name: string) => (value: string) =>
    navigate({ search: (before) => ({ ...before, [name]: value || undefined }), replace: true });
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Audit log"
        description="Sign-ins and administrative changes, newest first."
      >
        <Verify />
      </PageHeader>
      <Group align="flex-end" gap="sm">
        <FilterInput label="Action" value={search.action} data={ACTIONS} onChange={set('action')} />
        <FilterInput
          label="Actor"
          value={search.actor}
          onChange={set('actor')}
          placeholder="Email, key or ID"
        />
        <FilterInput
          label="Target"
          value={search.target}
          onChange={set('target')}
          placeholder="Email, name or ID"
        />
        <Day label="From" value={search.since} onChange={set('since')} />
        <Day label="To" value={search.until} onChange={set('until')} isWhole />
      </Group>
      {error && <Failure error={error} />}
      {data && entries.length === 0 && (
        <Empty title="No entries found">
          Clear the filters to see more. The audit log records sign-ins and changes to users, keys
          and settings. Entries are retained for 90 days.
        </Empty>
      )}
      {entries.length > 0 && (
        <Table.ScrollContainer minWidth={820} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Time</Table.Th>
                <Table.Th>Action</Table.Th>
                <Table.Th>Actor</Table.Th>
                <Table.Th>Target</Table.Th>
                <Table.Th>Details</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {entries.map((entry) => (
                <Table.Tr key={entry.id}>
                  <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(entry.time)}</Table.Td>
                  <Table.Td style={{ whiteSpace: 'nowrap' }}>
                    {entry.action.replaceAll('_', ' ')}
                  </Table.Td>
                  <Table.Td style={{ minWidth: 190 }}>
                    <CallerName id={entry.actor} />
                  </Table.Td>
                  <Table.Td>
                    <CallerName id={entry.target} />
                  </Table.Td>
                  {/* Long values break: the other columns keep their room. */}
                  <Table.Td style={{ overflowWrap: 'anywhere', minWidth: 260 }}>
                    {detailText(entry.detail)}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {hasNextPage && (
        <Group>
          <Button
            size="xs"
            variant="default"
            onClick={() => fetchNextPage()}
            loading={isFetchingNextPage}
          >
            Older entries
          </Button>
        </Group>
      )}
      {!data && !error && <Loader size="sm" />}
    </Stack>
  );
}

/** Checks that no entry was changed or removed. */
function Verify() {
  const check = useMutation({ mutationFn: verify });
  const { data, error } = check;
  const found = data?.fault
    ? `Entry ${data.fault.sequence}: ${data.fault.reason}`
    : data && `Verified ${data.entries} entries: no tampering detected`;
  return (
    <Group gap="sm">
      {found && (
        <Text size="sm" role="status" className={data?.fault ? 'failure' : undefined}>
          {found}
        </Text>
      )}
      {error && <Failure error={error} />}
      <Button size="xs" variant="default" loading={check.isPending} onClick={() => check.mutate()}>
        Verify integrity
      </Button>
    </Group>
  );
}

/** Goes through the whole log, part by part. */
async function verify() {
  let entries = 0;
  for (let after: number | null | undefined; ;) {
    const path = url('/admin/audit/verify', { after: after?.toString() });
    const part = await read<Schemas['AuditVerification']>(path);
    entries += part.entries;
    if (part.fault || part.next == null) return { entries, fault: part.fault };
    after = part.next;
  }
}

/** A day; the log is asked for times in UTC. */
function Day(props: {
  label: string;
  value: string | undefined;
  onChange: (to: string) => void;
  /** The day belongs to the time. */
  isWhole?: boolean;
}) {
  const { label, value, onChange, isWhole = false } = props;
  const clock = isWhole ? '23:59:59.999' : '00:00:00';
  const local = localTime(value ?? '')?.slice(0, 10) ?? '';
  const [day, type] = useTypedFilter(local, (to) =>
    onChange(to ? new Date(`${to}T${clock}`).toISOString() : ''),
  );
  return (
    <TextInput
      size="xs"
      type="date"
      label={label}
      value={day}
      onChange={(event) => type(event.currentTarget.value)}
    />
  );
}
