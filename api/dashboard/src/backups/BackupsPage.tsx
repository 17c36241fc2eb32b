import { Alert, Button, FileButton, Group, Progress, Stack, Text } from '@mantine/core';
import { IconDownload, IconShieldCheck } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useEffect, useRef, useState } from 'react';
import { cluster } from '../api/queries';
import { write } from '../api/request';
import { ADDRESS } from '../api/site';
import { useEditable } from '../frame/settings';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { bytes, count, duration, time } from '../ui/format';
import { failed } from '../ui/notify';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { connect } from '../ui/snippets';
import { AGE_MAX_MS, backups, type Checked, download, note, verify } from './backups';
import { Part } from './Part';
import { Scheduled } from './Scheduled';
import { WorstDay } from './WorstDay';

/** Backups: the last good one, a schedule, the way back, and backups as files. */
export function BackupsPage() {
  const { data, error } = useQuery(backups);
  const urls = useQuery(cluster)
    .data?.nodes.map(({ http_addr }) => `${location.protocol}//${http_addr}`)
    .join(',');
  const last = data?.last;
  const age = last ? Date.now() - last.time_ms : Number.POSITIVE_INFINITY;
  return (
    <Stack maw={900}>
      <PageHeader
        title="Backups"
        description="Create, schedule and verify backups of all documents and files."
      />
      {error && <Failure error={error} />}
      {data?.outside_effects_held && <Held />}
      {data && (
        <Alert
          color={age > AGE_MAX_MS ? 'orange' : 'green'}
          title={
            last ? `The last successful backup is ${duration(age)} old` : 'There is no backup yet'
          }
        >
          {last
            ? `Created ${time(last.time_ms)} at revision ${count(last.revision)} (${bytes(last.bytes)}).`
            : 'Replication does not protect against an accidental delete, a stolen key or the loss of a site.'}
          {last && age > AGE_MAX_MS && ' A new backup is overdue.'}
        </Alert>
      )}
      <Scheduled />
      <PageLink to="/snapshots" size="sm">
        Compare and restore individual collections with snapshots
      </PageLink>
      <WorstDay />
      <Create urls={urls ?? ADDRESS} />
      <Verify />
    </Stack>
  );
}

/** A restored copy acts on nothing outside until it is released. */
function Held() {
  const client = useQueryClient();
  const editable = useEditable('settings');
  return (
    <Alert color="blue" title="This cluster was restored from a backup">
      <Stack gap="xs">
        <Text size="sm">
          Email, webhooks, schedules and backups are on hold, so that a test copy has no external
          effects. Release the cluster when it replaces the old one.
        </Text>
        {editable && (
          <div>
            <Button
              size="xs"
              onClick={() =>
                confirm({
                  title: 'Release this cluster?',
                  text: 'Email that was queued at the time of the backup will be sent, and schedules and backups will start.',
                  action: 'Release',
                  message: 'The cluster is released',
                  work: async () => {
                    await write('POST', '/cluster/release');
                    await client.invalidateQueries({ queryKey: backups.queryKey });
                  },
                })
              }
            >
              Release …
            </Button>
          </div>
        )}
      </Stack>
    </Alert>
  );
}

function Create({ urls }: { urls: string }) {
  const client = useQueryClient();
  const stop = useRef(new AbortController());
  const [received, setReceived] = useState<number | null>(null);
  const [made, setMade] = useState<Checked | null>(null);
  const [error, setError] = useState<unknown>(null);
  // The download goes on while other pages are shown.
  const isShown = useRef(false);
  useEffect(() => {
    isShown.current = true;
    return () => {
      isShown.current = false;
    };
  }, []);

  async function start() {
    stop.current = new AbortController();
    setError(null);
    setMade(null);
    setReceived(0);
    try {
      const whole = await download(setReceived, stop.current.signal);
      setMade(whole);
      // The file is good, whether the cluster knows of it or not.
      await note(whole).catch((failure) =>
        failed(failure, 'Failed to record the backup in the cluster'),
      );
      await client.invalidateQueries({ queryKey: backups.queryKey });
    } catch (failure) {
      // The person closed the window in which the file is named, or stopped the download.
      if (failure instanceof DOMException && failure.name === 'AbortError') return;
      setError(failure);
      if (!isShown.current) failed(failure, 'The backup is incomplete');
    } finally {
      setReceived(null);
    }
  }

  return (
    <Part title="Single-file backup">
      <Text size="sm">
        The file contains the full state: documents, history, users, keys and settings. Writes
        continue during the backup.
      </Text>
      <Group>
        <Button
          size="xs"
          leftSection={<IconDownload size={14} />}
          onClick={start}
          loading={received !== null}
        >
          Download a backup
        </Button>
        {received !== null && (
          <>
            <Text size="sm" role="status">
              {bytes(received)}
            </Text>
            <Button size="xs" variant="default" onClick={() => stop.current.abort()}>
              Stop
            </Button>
          </>
        )}
      </Group>
      {made && <Whole checked={made} />}
      {error !== null && <Failure error={error} title="The backup is incomplete" />}
      <Text size="sm">To keep the last seven backups on a server, run this from a timer:</Text>
      <Code
        text={`${connect(urls)}\naerodb backup create /backups --keep 7`}
        label="Backup commands"
      />
    </Part>
  );
}

function Whole({ checked }: { checked: Checked }) {
  return (
    <Alert color="green" icon={<IconShieldCheck size={18} />} title="The backup is valid">
      {bytes(checked.bytes)}, created {time(checked.time_ms)} at revision {count(checked.revision)}.
      All checksums match.
    </Alert>
  );
}

function Verify() {
  const [file, setFile] = useState<File | null>(null);
  const [read, setRead] = useState(0);
  const [checked, setChecked] = useState<Checked | null>(null);
  const [error, setError] = useState<unknown>(null);

  async function check(chosen: File | null) {
    if (!chosen) return;
    setFile(chosen);
    setRead(0);
    setChecked(null);
    setError(null);
    try {
      setChecked(await verify(chosen, setRead));
    } catch (failure) {
      setError(failure);
    }
  }

  const busy = file !== null && checked === null && error === null;
  return (
    <Part title="Verify">
      <Text size="sm">
        Verify the checksums of a backup file in the browser. The command below also restores it
        into a temporary directory and compares the result.
      </Text>
      <Group>
        <FileButton onChange={check} accept=".aero">
          {(props) => (
            <Button size="xs" variant="default" loading={busy} {...props}>
              Choose a backup
            </Button>
          )}
        </FileButton>
        {file && <Text size="sm">{file.name}</Text>}
      </Group>
      {busy && (
        <Progress
          value={(100 * read) / Math.max(file.size, 1)}
          aria-label="Verification progress"
        />
      )}
      {checked && <Whole checked={checked} />}
      {error !== null && <Failure error={error} title="This backup cannot be used" />}
      <Code text="aerodb backup verify /backups/FILE.aero" label="Verification command" />
    </Part>
  );
}
