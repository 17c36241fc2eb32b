import { Badge, Button, Group, List, Loader, Stack, Table, TextInput, Title } from '@mantine/core';
import { modals } from '@mantine/modals';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { useEditable } from '../frame/settings';
import { attempt, confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { bytes, count, time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { DroppedCollections } from './DroppedCollections';
import { create, differences, remove, restore, type Snapshot, snapshots } from './snapshots';

/** Snapshots: a new one, what has changed since one, and the way back. */
export function SnapshotsPage() {
  const { data, error } = useQuery(snapshots);
  const [shown, show] = useState<string>();
  return (
    <Stack>
      <PageHeader
        title="Snapshots"
        description="A snapshot is a named point in time and copies no data. The cluster creates one automatically before a collection is dropped or changed in bulk, and retains it for a day."
      />
      {data && <DroppedCollections snapshots={data} />}
      <Create />
      {error && <Failure error={error} />}
      {data && (
        <Table.ScrollContainer minWidth={700} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Created</Table.Th>
                <Table.Th>Expires</Table.Th>
                <Table.Th>Collections</Table.Th>
                <Table.Th className="number">Retained data</Table.Th>
                <Table.Th>Actions</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.map((snapshot) => (
                <Row
                  key={snapshot.name}
                  snapshot={snapshot}
                  onCompare={() => show(snapshot.name === shown ? undefined : snapshot.name)}
                />
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {data?.some(({ name }) => name === shown) && shown && <Differences name={shown} />}
    </Stack>
  );
}

function Create() {
  const client = useQueryClient();
  const editable = useEditable('collections');
  const [name, setName] = useState('');
  async function submit(event: FormEvent) {
    event.preventDefault();
    if (await attempt(() => create(name), `Created ${name}`, 'Could not create the snapshot')) {
      setName('');
      await client.invalidateQueries({ queryKey: snapshots.queryKey });
    }
  }
  if (!editable) return null;
  return (
    <form onSubmit={submit}>
      <Group align="end">
        <TextInput
          label="Name"
          placeholder="before-v2"
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
        />
        <Button type="submit" disabled={!name}>
          Create snapshot
        </Button>
      </Group>
    </form>
  );
}

/** A dialog instead of a notification, because the snapshot may have the only copy of a column. */
function showRestoreWarnings(warnings: string[]): void {
  if (warnings.length === 0) return;
  modals.open({
    title: 'Check the restored tables',
    children: (
      <List size="sm">
        {warnings.map((warning) => (
          <List.Item key={warning}>{warning}</List.Item>
        ))}
      </List>
    ),
  });
}

function Row({ snapshot, onCompare }: { snapshot: Snapshot; onCompare: () => void }) {
  const client = useQueryClient();
  const editable = useEditable('collections');
  const { name, collections } = snapshot;
  const ask = () =>
    confirm({
      title: `Restore ${name}`,
      text: `This restores ${collections.join(', ')} to the state at ${time(snapshot.created_at)}. Writes to them are blocked until the restore finishes. To undo it, restore the snapshot that is taken beforehand.`,
      action: 'Restore',
      message: `Restored ${collections.join(', ')}`,
      work: async () => {
        showRestoreWarnings(await restore(name, []));
        await client.invalidateQueries();
      },
    });
  const discard = () =>
    confirm({
      title: `Delete ${name}`,
      text: 'Data that only this snapshot retains is permanently deleted.',
      action: 'Delete',
      message: `Deleted ${name}`,
      work: async () => {
        await remove(name);
        await client.invalidateQueries({ queryKey: snapshots.queryKey });
      },
    });
  return (
    <Table.Tr>
      <Table.Td>
        {name}{' '}
        {snapshot.before && (
          <Badge size="sm" variant="dot" tt="none">
            automatic
          </Badge>
        )}
      </Table.Td>
      <Table.Td style={{ whiteSpace: 'nowrap' }}>{time(snapshot.created_at)}</Table.Td>
      <Table.Td style={{ whiteSpace: 'nowrap' }}>
        {snapshot.until ? time(snapshot.until) : 'never'}
      </Table.Td>
      <Table.Td>{collections.join(', ')}</Table.Td>
      <Table.Td className="number">{bytes(snapshot.bytes)}</Table.Td>
      <Table.Td>
        <Group gap="xs" wrap="nowrap">
          <Button
            size="compact-xs"
            variant="default"
            onClick={onCompare}
            aria-label={`Compare ${name} with the current data`}
          >
            Compare
          </Button>
          {editable && (
            <>
              <Button size="compact-xs" onClick={ask} aria-label={`Restore ${name}`}>
                Restore
              </Button>
              <Button
                size="compact-xs"
                variant="default"
                onClick={discard}
                aria-label={`Delete ${name}`}
              >
                Delete
              </Button>
            </>
          )}
        </Group>
      </Table.Td>
    </Table.Tr>
  );
}

function Differences({ name }: { name: string }) {
  const { data, error } = useQuery(differences(name));
  return (
    <Stack component="section">
      <Title order={2}>Changes since {name}</Title>
      {error && <Failure error={error} />}
      {!data && !error && <Loader size="sm" role="status" aria-label="Loading" />}
      {data && (
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Collection</Table.Th>
              <Table.Th className="number">Added</Table.Th>
              <Table.Th className="number">Changed</Table.Th>
              <Table.Th className="number">Deleted</Table.Th>
              <Table.Th>Settings</Table.Th>
              <Table.Th>Columns</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {data.map((found) => (
              <Table.Tr key={found.name}>
                <Table.Td>{found.name}</Table.Td>
                <Table.Td className="number">{count(found.added)}</Table.Td>
                <Table.Td className="number">{count(found.changed)}</Table.Td>
                <Table.Td className="number">{count(found.deleted)}</Table.Td>
                <Table.Td>{found.exists ? found.settings.join(', ') : 'dropped'}</Table.Td>
                <Table.Td>
                  {found.columns
                    .map(({ name, change, to }) => `${name} ${change}${to ? ` to ${to}` : ''}`)
                    .join(', ')}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      )}
    </Stack>
  );
}
