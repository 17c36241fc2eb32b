import { Group, Slider, Stack, Text, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { Schemas } from '../api/request';
import { Code } from '../ui/Code';
import { duration, time } from '../ui/format';
import { restoreCommand } from './recovery';
import { type Stretch, stretches } from './stretches';

/** A moment as the field for one has it, in the browser's time zone. */
const local = (at: number) => new Date(at).toLocaleString('sv-SE').replace(' ', 'T');

/** What can be restored, and the command for the moment that is chosen. */
export function TimeLine(props: {
  schedule: Schemas['BackupSchedule'];
  backups: Schemas['ScheduledBackup'][];
  cluster: string | undefined;
  /** Until when the log is in the target, if that does not take it now. */
  archivedUntil: string | undefined;
}) {
  const { schedule, backups, cluster, archivedUntil } = props;
  const found = stretches(backups, archivedUntil ? Date.parse(archivedUntil) : Date.now());
  const begin = found[0]?.from;
  const end = found.at(-1)?.to;
  const [chosen, setChosen] = useState<number | null>(null);
  if (begin === undefined || end === undefined)
    return <Text size="sm">Nothing can be restored until the first backup completes.</Text>;
  const isInside = chosen === null || found.some(({ from, to }) => from <= chosen && chosen <= to);
  const at = chosen === null ? undefined : `${new Date(chosen).toISOString().slice(0, 19)}Z`;
  return (
    <Stack gap="xs">
      <Text size="sm">
        {found.length === 1 ? 'Any point in time' : 'Any point in time shown in green'}{' '}
        {archivedUntil ? (
          <>
            from <b>{time(begin)}</b> to <b>{time(end)}</b> can be restored. Later writes are not
            archived.
          </>
        ) : (
          <>
            since <b>{time(begin)}</b> can be restored: the last {duration(end - begin)}.
          </>
        )}
      </Text>
      <Bar found={found} begin={begin} end={end} />
      <Slider
        thumbLabel="Point in time to restore"
        step={1_000}
        min={begin}
        max={end}
        value={chosen ?? end}
        onChange={setChosen}
        label={(value) => time(value)}
        thumbValueText={(value) => time(value)}
        size="xs"
      />
      <Group justify="space-between">
        <Text size="xs" c="dimmed">
          {time(begin)}
        </Text>
        <Text size="xs" c="dimmed">
          {archivedUntil ? time(end) : 'now'}
        </Text>
      </Group>
      <TextInput
        size="xs"
        w={220}
        type="datetime-local"
        step={1}
        label="Restore to"
        min={local(begin)}
        max={local(end)}
        value={local(chosen ?? end)}
        onChange={({ currentTarget: { value } }) => {
          const moment = Date.parse(value);
          if (!Number.isNaN(moment)) setChosen(Math.min(Math.max(moment, begin), end));
        }}
      />
      {isInside ? (
        <Code text={restoreCommand(schedule, cluster, at)} label="Restore command" />
      ) : (
        <Text size="sm">
          This point in time is in a gap of the log archive. Choose another one.
        </Text>
      )}
    </Stack>
  );
}

function Bar({ found, begin, end }: { found: Stretch[]; begin: number; end: number }) {
  const part = (from: number, to: number) => `${(100 * (to - from)) / Math.max(end - begin, 1)}%`;
  const said = found.map(({ from, to }) => `${time(from)} to ${time(to)}`).join(', ');
  return (
    <div
      role="img"
      aria-label={`Recovery window: ${said}`}
      style={{
        position: 'relative',
        height: 10,
        borderRadius: 3,
        overflow: 'hidden',
        background: 'var(--mantine-color-default-border)',
      }}
    >
      {found.map(({ from, to }) => (
        <div
          key={from}
          style={{
            position: 'absolute',
            left: part(begin, from),
            width: part(from, to),
            minWidth: 2,
            height: '100%',
            background: 'var(--mantine-color-green-6)',
          }}
        />
      ))}
    </div>
  );
}
