import {
  Button,
  Group,
  NumberInput,
  Select,
  Stack,
  Switch,
  Text,
  TextInput,
  Title,
} from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { useState } from 'react';
import { useDraft } from '../api/drafts';
import { type Json, parse, stringify } from '../api/json';
import type { Collection } from '../api/queries';
import { step, write } from '../api/request';
import { DraftNotice } from '../ui/DraftNotice';
import { Failure } from '../ui/Failure';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { done } from '../ui/notify';

const HOUR = 3_600;
const MIB = 1 << 20;

/** Retention of history, size quota, full scans, defaults, and dropping a collection. */
export function Settings({ collection, editable }: { collection: Collection; editable: boolean }) {
  const client = useQueryClient();
  const navigate = useNavigate();
  const [hours, setHours] = useState<number | string>(collection.history.retention_seconds / HOUR);
  const storedQuota = collection.quota_bytes ? collection.quota_bytes / MIB : '';
  const [quota, setQuota] = useState<number | string>(storedQuota);
  const { defaults } = collection as Collection & { defaults?: Json };
  const stored = defaults ? stringify(defaults) : '';
  const draft = useDraft<string | null>(`collection/${collection.name}/defaults`, null);
  const fields = (editable ? draft.value : null) ?? stored;
  const [typed, setTyped] = useState('');
  const [error, setError] = useState<unknown>(null);
  const path = `/admin/collections/${step(collection.name)}`;
  // An empty field is no retention of 0, which would drop the history.
  const retention = hours === '' ? Number.NaN : Math.round(Number(hours) * HOUR);

  async function change(body: () => Json): Promise<boolean> {
    setError(null);
    try {
      await write('PATCH', path, body());
      done('Saved');
      await client.invalidateQueries({ queryKey: ['collections', collection.name] });
      return true;
    } catch (failure) {
      setError(failure);
      return false;
    }
  }

  async function saveDefaults() {
    if (await change(() => ({ defaults: parse(fields.trim() || '{}') }))) draft.settle(draft.value);
  }

  async function drop() {
    setError(null);
    try {
      await write('DELETE', path);
      done(`Dropped ${collection.name}`);
      await navigate({ to: '/collections' });
      await client.invalidateQueries({ queryKey: ['collections'] });
    } catch (failure) {
      setError(failure);
    }
  }

  return (
    <Stack gap="lg" maw={560}>
      {error !== null && <Failure error={error} />}
      <Group align="flex-end">
        <NumberInput
          label="History retention"
          description="How far back you can undo changes and read earlier versions"
          suffix=" h"
          min={0}
          decimalScale={2}
          value={hours}
          onChange={setHours}
          disabled={!editable}
        />
        {editable && (
          <Button
            variant="default"
            disabled={Number.isNaN(retention)}
            onClick={() => change(() => ({ history: { retention_seconds: retention } }))}
          >
            Save
          </Button>
        )}
      </Group>
      <Group align="flex-end">
        <NumberInput
          label="Size quota"
          description="Writes that would exceed this size are rejected"
          placeholder="No quota"
          suffix=" MiB"
          min={0}
          value={quota}
          onChange={setQuota}
          disabled={!editable}
        />
        {editable && (
          <Button
            variant="default"
            disabled={quota === storedQuota}
            onClick={() =>
              change(() => ({ quota_bytes: quota === '' ? null : Math.round(Number(quota) * MIB) }))
            }
          >
            Set quota
          </Button>
        )}
      </Group>
      {typeof collection.client_history === 'boolean' && (
        <Switch
          label="Let clients read history"
          description="Policies then also admit overwritten and deleted documents. Offline sync needs this"
          checked={collection.client_history}
          disabled={!editable}
          onChange={({ currentTarget: { checked } }) => change(() => ({ client_history: checked }))}
        />
      )}
      <Switch
        label="Allow full scans"
        description="When off, queries that cannot use an index are rejected"
        checked={collection.full_scans}
        disabled={!editable}
        onChange={({ currentTarget: { checked } }) => change(() => ({ full_scans: checked }))}
      />
      <Select
        label="Audit log"
        description="Which operations are recorded, along with the caller"
        data={[
          { value: 'none', label: 'None' },
          { value: 'writes', label: 'Writes' },
          { value: 'reads_and_writes', label: 'Reads and writes' },
        ]}
        value={collection.audit}
        disabled={!editable}
        allowDeselect={false}
        onChange={(audit) => audit && change(() => ({ audit: audit as typeof collection.audit }))}
      />
      {!collection.defined_in_sql && (
        <Stack gap={6} component="section">
          <Title order={2}>Default values</Title>
          <Text size="sm" c="dimmed">
            Applied to new documents that omit these fields, for example{' '}
            {'{"owner":"$auth.uid","created_at":"$now"}'}
          </Text>
          <DraftNotice draft={draft} />
          <JsonEditor
            label="Default values"
            value={fields}
            onChange={(text) => text !== fields && draft.change(text)}
            readOnly={!editable}
          />
          {editable && (
            <Group>
              <Button
                size="xs"
                variant="default"
                disabled={fields === stored}
                onClick={saveDefaults}
              >
                Save
              </Button>
            </Group>
          )}
        </Stack>
      )}
      {editable && !collection.defined_in_sql && (
        <Stack className="card" p="md" gap="sm">
          <Title order={2}>Drop this collection</Title>
          <Text size="sm">
            Deletes its documents, history and indexes. You can recover it from Snapshots for one
            day, if disk space allows.
          </Text>
          <Group align="flex-end">
            <TextInput
              label={`Type ${collection.name} to confirm`}
              value={typed}
              onChange={(event) => setTyped(event.currentTarget.value)}
              autoComplete="off"
            />
            <Button color="red.9" disabled={typed !== collection.name} onClick={drop}>
              Drop
            </Button>
          </Group>
        </Stack>
      )}
    </Stack>
  );
}
