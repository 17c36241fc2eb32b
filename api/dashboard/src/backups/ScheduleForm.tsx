import {
  Alert,
  Button,
  Fieldset,
  Group,
  NumberInput,
  Select,
  SimpleGrid,
  Stack,
  TagsInput,
  Text,
  TextInput,
} from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { exchange, type Schemas } from '../api/request';
import { KINDS, StoreFields, type StoreValues, storeSettings } from '../files/StoreFields';
import { Failure } from '../ui/Failure';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { time } from '../ui/format';
import { done } from '../ui/notify';
import { fromCron, RHYTHMS, type Rhythm, toCron, WEEKDAYS } from './rhythm';

type Schedule = Schemas['BackupSchedule'];

const PATH = '/admin/backups/schedule';
/** The target that is set already, with the keys that only the cluster knows. */
const SAME = 'same';
const FOLDER = 'folder';
const KEPT = [
  ['last', 'Latest'],
  ['daily', 'Daily'],
  ['weekly', 'Weekly'],
  ['monthly', 'Monthly'],
] as const;
const USUAL = { last: 7, daily: 7, weekly: 4, monthly: 6 };

const ownZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone || 'UTC';
const zones = () => [...new Set(['UTC', ...Intl.supportedValuesOf('timeZone')])];

/** Where, when and for how long the cluster keeps backups. The target can be tried first. */
export function ScheduleForm({ schedule, onClose }: { schedule?: Schedule; onClose: () => void }) {
  const client = useQueryClient();
  const [type, setType] = useState(schedule ? SAME : FOLDER);
  const [path, setPath] = useState('/srv/aerodb-backups');
  const [values, setValues] = useState<StoreValues>({});
  const [when, setWhen] = useState(() => fromCron(schedule?.schedule ?? '0 3 * * *'));
  const [zone, setZone] = useState(schedule?.time_zone ?? ownZone());
  const [keep, setKeep] = useState(schedule?.keep ?? USUAL);
  const [recipients, setRecipients] = useState(schedule?.recipients ?? []);

  const body = (): JsonObject => ({
    ...(type === SAME
      ? {}
      : { target: type === FOLDER ? { type, path: path.trim() } : storeSettings(type, values) }),
    schedule: toCron(when),
    time_zone: zone,
    keep: { ...keep },
    recipients,
  });

  async function save() {
    await exchange('PUT', PATH, body());
    done('Backup schedule saved');
    await client.invalidateQueries({ queryKey: ['backups'] });
  }

  return (
    <FormModal
      opened
      onClose={onClose}
      title="Backup schedule"
      submit="Save"
      failed="Failed to save the schedule"
      onSubmit={save}
      choices={{
        Destination: choice(type, setType),
        Frequency: choice(when, setWhen),
        Retention: choice(keep, setKeep),
        Recipients: choice(recipients, setRecipients),
      }}
      size="lg"
    >
      <Fieldset legend="Where">
        <Select
          label="Destination"
          data={[
            ...(schedule ? [{ value: SAME, label: `Current: ${schedule.from}` }] : []),
            { value: FOLDER, label: 'Shared directory' },
            ...Object.entries(KINDS).map(([value, { label }]) => ({ value, label })),
          ]}
          value={type}
          onChange={(to) => setType(to ?? FOLDER)}
          allowDeselect={false}
        />
        <Stack gap="xs" mt="xs">
          {type === FOLDER && (
            <TextInput
              label="Directory"
              description="Mount it at this path on every node, preferably from another machine"
              value={path}
              onChange={(event) => setPath(event.currentTarget.value)}
              required
            />
          )}
          <StoreFields type={type} values={values} onChange={setValues} />
          <Trial body={body} />
        </Stack>
      </Fieldset>
      <Fieldset legend="When">
        <SimpleGrid cols={{ base: 1, xs: 2 }} spacing="xs">
          <Select
            label="Frequency"
            data={RHYTHMS}
            value={when.rhythm}
            onChange={(to) =>
              setWhen({ ...when, cron: toCron(when), rhythm: (to as Rhythm | null) ?? 'day' })
            }
            allowDeselect={false}
          />
          {when.rhythm === 'week' && (
            <Select
              label="On"
              data={WEEKDAYS.map((label, value) => ({ value: String(value), label }))}
              value={when.weekday}
              onChange={(to) => setWhen({ ...when, weekday: to ?? '0' })}
              allowDeselect={false}
            />
          )}
          {(when.rhythm === 'day' || when.rhythm === 'week') && (
            <TextInput
              label="At"
              type="time"
              value={when.time}
              onChange={(event) => setWhen({ ...when, time: event.currentTarget.value })}
              required
            />
          )}
          {when.rhythm === 'cron' && (
            <TextInput
              label="Cron expression (minute, hour, day, month, day of week)"
              value={when.cron}
              onChange={(event) => setWhen({ ...when, cron: event.currentTarget.value })}
              required
            />
          )}
          {when.rhythm !== 'hours' && (
            <Select
              label="Time zone"
              data={zones()}
              value={zone}
              onChange={(to) => setZone(to ?? 'UTC')}
              searchable
              allowDeselect={false}
            />
          )}
        </SimpleGrid>
      </Fieldset>
      <Fieldset legend="Retention">
        <Text size="sm" mb="xs">
          Point-in-time recovery reaches back to the oldest of the latest backups. Before that, the
          last backup of each day, week and month is kept.
        </Text>
        <SimpleGrid cols={{ base: 2, xs: 4 }} spacing="xs">
          {KEPT.map(([name, label]) => (
            <NumberInput
              key={name}
              label={label}
              min={name === 'last' ? 1 : 0}
              max={500}
              value={keep[name]}
              onChange={(to) => setKeep({ ...keep, [name]: Number(to) || 0 })}
            />
          ))}
        </SimpleGrid>
      </Fieldset>
      <TagsInput
        label="Public keys for encryption"
        description="Generate one with aerodb backup key. A restore requires the secret key, so keep two copies"
        placeholder={recipients.length > 0 ? '' : 'age1… (leave empty for no encryption)'}
        value={recipients}
        onChange={setRecipients}
      />
    </FormModal>
  );
}

/** Writes to the target and reads it, and says what is wrong. Nothing else changes. */
function Trial({ body }: { body: () => JsonObject }) {
  const [next, setNext] = useState<string | null>();
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);

  async function attempt() {
    setBusy(true);
    setError(null);
    setNext(undefined);
    try {
      const tried = await exchange<Schemas['ScheduledBackups']>(
        'PUT',
        `${PATH}?dry_run=true`,
        body(),
      );
      setNext(tried.schedule?.next_at ?? null);
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <>
      <Group>
        <Button size="xs" variant="default" onClick={attempt} loading={busy}>
          Test destination
        </Button>
      </Group>
      {next !== undefined && (
        <Alert color="green" title="The destination works" role="status">
          A node wrote a test file and read it back.
          {next && ` With this schedule, the next backup is due ${time(next)}.`}
        </Alert>
      )}
      {error !== null && <Failure error={error} title="The destination test failed" />}
    </>
  );
}
