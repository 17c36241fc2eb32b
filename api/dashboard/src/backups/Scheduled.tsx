import { Alert, Button, Group, Table, Text, Tooltip } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { cluster } from '../api/queries';
import { type Schemas, write } from '../api/request';
import { useOpening } from '../frame/opening';
import { useEditable } from '../frame/settings';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { bytes, duration, time } from '../ui/format';
import { failed } from '../ui/notify';
import { scheduled } from './backups';
import { Part } from './Part';
import { inWords } from './rhythm';
import { ScheduleForm } from './ScheduleForm';
import { recoveryProblem } from './stretches';
import { TimeLine } from './TimeLine';

type Backup = Schemas['ScheduledBackup'];

/** Backups that are listed at first; the time line shows all. */
const LISTED_MAX = 10;

/** Backups that the cluster makes by itself, and the way back to any moment of them. */
export function Scheduled() {
  const { data, error } = useQuery(scheduled);
  const { data: topology } = useQuery(cluster);
  const editable = useEditable('settings');
  const [edited, setEdited] = useState(false);
  // A form that is open stays, whatever a later reading says.
  if (!data) return <Failure error={error} />;
  const { schedule, backups, outside_effects_held: isHeld } = data;
  const problem = recoveryProblem(data.recovery);
  const form = edited && (
    <ScheduleForm {...(schedule ? { schedule } : {})} onClose={() => setEdited(false)} />
  );
  if (!schedule)
    return (
      <Part title="Scheduled backups">
        <Failure error={error} />
        <Text size="sm">
          Schedule backups to a shared directory, S3, Google Cloud Storage or Azure to enable
          point-in-time recovery.
        </Text>
        {editable && (
          <Group>
            <Button size="xs" onClick={() => setEdited(true)}>
              Set up backups …
            </Button>
          </Group>
        )}
        {form}
      </Part>
    );
  return (
    <Part title="Scheduled backups">
      <Failure error={error} />
      <Group justify="space-between">
        <Text size="sm">
          To <b>{schedule.from}</b>, {inWords(schedule.schedule, schedule.time_zone)};{' '}
          {isHeld
            ? 'held until this cluster is released'
            : `next ${time(schedule.next_at ?? undefined)}`}
          .
        </Text>
        {editable && (
          <Group gap="xs">
            <Now />
            <Button size="xs" variant="default" onClick={() => setEdited(true)}>
              Edit …
            </Button>
            <Stop />
          </Group>
        )}
      </Group>
      {form}
      <Proof backups={backups.filter(({ is_missing }) => !is_missing)} />
      {problem ? (
        <Alert color="red">{problem}</Alert>
      ) : (
        <TimeLine
          schedule={schedule}
          backups={backups}
          cluster={topology?.cluster_id}
          archivedUntil={data.archived_until ?? undefined}
        />
      )}
      <List backups={backups} isHeld={isHeld} editable={editable} />
    </Part>
  );
}

function Now() {
  const client = useQueryClient();
  const [busy, setBusy] = useState(false);
  async function begin() {
    setBusy(true);
    try {
      await write('POST', '/admin/backups/now');
      await client.invalidateQueries({ queryKey: scheduled.queryKey });
    } catch (error) {
      failed(error, 'Failed to start the backup');
    } finally {
      setBusy(false);
    }
  }
  useOpening('now', () =>
    confirm({
      title: 'Back up now?',
      text: 'This creates a backup in addition to the scheduled ones. The cluster remains available.',
      action: 'Back up',
      message: 'Backup started',
      harmless: true,
      work: async () => {
        await write('POST', '/admin/backups/now');
        await client.invalidateQueries({ queryKey: scheduled.queryKey });
      },
    }),
  );
  return (
    <Button size="xs" onClick={begin} loading={busy}>
      Back up now
    </Button>
  );
}

function Stop() {
  const client = useQueryClient();
  const ask = () =>
    confirm({
      title: 'Stop scheduled backups?',
      text: 'Existing backups are kept and can still be restored.',
      action: 'Stop',
      message: 'Scheduled backups are disabled',
      work: async () => {
        await write('DELETE', '/admin/backups/schedule');
        await client.invalidateQueries({ queryKey: scheduled.queryKey });
      },
    });
  return (
    <Button size="xs" variant="default" onClick={ask}>
      Stop …
    </Button>
  );
}

/** When a backup was last restored to prove it. */
function Proof({ backups }: { backups: Backup[] }) {
  const last = backups.find(
    ({ state, proven_ms, error }) => proven_ms || (state === 'done' && error),
  );
  if (!last) return <Text size="sm">No backup has been verified yet.</Text>;
  if (!last.proven_ms)
    return (
      <Alert
        color="red"
        title={`The backup of ${time(last.time_ms ?? undefined)} could not be verified`}
      >
        {last.error}
      </Alert>
    );
  const age = duration(Date.now() - last.proven_ms);
  return <Text size="sm">A backup was verified by a test restore {age} ago.</Text>;
}

function describeState(backup: Backup, isHeld: boolean): string {
  if (backup.is_missing) return 'missing from the destination';
  if (backup.proven_ms) return 'verified';
  return isHeld && backup.state !== 'done' ? 'held' : backup.state;
}

function DeleteBackup({ backup }: { backup: Backup }) {
  const client = useQueryClient();
  const { id, due_at, protected_reason: reason } = backup;
  if (reason)
    return (
      <Tooltip
        label={`Cannot be deleted: ${reason.replaceAll('`', '')}.`}
        events={{ hover: true, focus: true, touch: true }}
        multiline
        w={280}
      >
        <Button size="compact-xs" variant="subtle" color="gray">
          Protected
        </Button>
      </Tooltip>
    );
  const ask = () =>
    confirm({
      title: `Delete the backup of ${time(due_at)}?`,
      text: 'It can no longer be restored. Other backups and point-in-time recovery are not affected.',
      action: 'Delete',
      message: 'Backup deleted',
      work: async () => {
        await write('DELETE', `/admin/backups/scheduled/${id}`);
        await client.invalidateQueries({ queryKey: scheduled.queryKey });
      },
    });
  return (
    <Button size="compact-xs" variant="default" aria-label={`Delete backup ${id}`} onClick={ask}>
      Delete
    </Button>
  );
}

function List(props: { backups: Backup[]; isHeld: boolean; editable: boolean }) {
  const { backups, isHeld, editable } = props;
  const [showsAll, setShowsAll] = useState(false);
  const listed = showsAll ? backups : backups.slice(0, LISTED_MAX);
  return (
    <Table.ScrollContainer minWidth={520}>
      <Table>
        <Table.Thead>
          <Table.Tr>
            <Table.Th>Due</Table.Th>
            <Table.Th>State</Table.Th>
            <Table.Th>Size</Table.Th>
            <Table.Th>Uploaded</Table.Th>
            <Table.Td />
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {listed.map((backup) => (
            <Table.Tr key={backup.due_at}>
              <Table.Td>{time(backup.due_at)}</Table.Td>
              <Table.Td>
                {describeState(backup, isHeld)}
                {backup.error && `: ${backup.error}`}
              </Table.Td>
              <Table.Td>{bytes(backup.content_bytes)}</Table.Td>
              <Table.Td>{bytes(backup.sent_bytes)}</Table.Td>
              <Table.Td className="number">{editable && <DeleteBackup backup={backup} />}</Table.Td>
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
      {listed.length < backups.length && (
        <Button size="compact-sm" variant="subtle" mt="xs" onClick={() => setShowsAll(true)}>
          Show all {backups.length} backups
        </Button>
      )}
    </Table.ScrollContainer>
  );
}
