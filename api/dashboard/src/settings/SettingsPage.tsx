import { Button, Checkbox, Group, Select, Stack, Table, Text } from '@mantine/core';
import { queryOptions, useQueries, useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { cluster } from '../api/queries';
import { read, type Schemas } from '../api/request';
import { useEditable } from '../frame/settings';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FilterInput } from '../ui/FilterInput';
import { time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { Prose } from '../ui/Prose';
import { ChangeSetting } from './ChangeSetting';
import { compare, type NodeSetting, origin, type SettingRow, shown } from './compare';

const route = getRouteApi('/settings');
const DIFFERENCES = 'differences';

const settingsOf = (node: number) =>
  queryOptions({
    queryKey: ['node-settings', node],
    queryFn: ({ signal }) =>
      read<Schemas['NodeSettingList']>(`/admin/nodes/${node}/settings`, signal),
    refetchInterval: 10_000,
    // The failure names the node; the next poll asks it again.
    retry: false,
  });

/** What each node runs with, from where it has each value, and where nodes differ. */
export function SettingsPage() {
  const { node, text, show } = route.useSearch();
  const navigate = route.useNavigate();
  const { data: topology, error } = useQuery(cluster);
  const [changed, setChanged] = useState<SettingRow | null>(null);
  const all = (topology?.nodes ?? []).map(({ id }) => id);
  const asked = node ? all.filter((id) => String(id) === node) : all;
  const answers = useQueries({ queries: asked.map(settingsOf) });
  const found = answers.flatMap(({ data }) => (data ? [data] : []));
  const nodes = found.map((list) => list.node);
  const words = (text ?? '').toLowerCase();
  const rows = compare(found).filter(
    ({ name, common, differs }) =>
      `${name} ${common.description}`.toLowerCase().includes(words) &&
      (show !== DIFFERENCES || differs),
  );
  const set = (condition: string) => (value: string | null) =>
    void navigate({
      search: (before) => ({ ...before, [condition]: value || undefined }),
      replace: true,
    });
  return (
    <Stack maw={1400}>
      <PageHeader
        title="Node settings"
        description="The configuration of each node, and the differences between nodes."
      />
      <Group align="flex-end" gap="sm">
        <Select
          size="xs"
          w={120}
          label="Node"
          placeholder="compare all"
          data={all.map(String)}
          value={node ?? null}
          onChange={set('node')}
          clearable
        />
        <FilterInput label="Search" value={text} onChange={set('text')} placeholder="Any" />
        <Checkbox
          size="xs"
          mb={6}
          label="Show only differences"
          checked={show === DIFFERENCES}
          onChange={(event) => set('show')(event.currentTarget.checked ? DIFFERENCES : null)}
        />
      </Group>
      {error && <Failure error={error} />}
      {answers.map((answer, at) =>
        answer.error ? (
          <Failure key={asked[at]} error={answer.error} title={`Node ${asked[at]}`} />
        ) : null,
      )}
      {found.length > 0 && rows.length === 0 && (
        <Empty title="No settings found">
          {show === DIFFERENCES
            ? 'These nodes have the same settings.'
            : 'Try a different search term.'}
        </Empty>
      )}
      {rows.length > 0 && <Settings rows={rows} nodes={nodes} onChange={setChanged} />}
      <Text size="xs" c="dimmed">
        Changes made here last until the node restarts, unless you select “Keep after restart”. For
        settings that require a restart, use flags, environment variables or the configuration file.
      </Text>
      {changed && <ChangeSetting row={changed} nodes={nodes} onClose={() => setChanged(null)} />}
    </Stack>
  );
}

function Settings(props: {
  rows: SettingRow[];
  nodes: number[];
  onChange: (row: SettingRow) => void;
}) {
  const { rows, nodes, onChange } = props;
  const editable = useEditable('settings');
  return (
    <Table.ScrollContainer minWidth={900} className="card">
      <Table>
        <Table.Thead>
          <Table.Tr>
            <Table.Th>Setting</Table.Th>
            {nodes.map((node) => (
              <Table.Th key={node}>Node {node}</Table.Th>
            ))}
            <Table.Th>Default</Table.Th>
            {editable && <Table.Th>Change</Table.Th>}
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {rows.map((row) => (
            <Table.Tr key={row.name}>
              <Table.Td maw={420}>
                <Text size="sm" fw={600}>
                  {row.name}
                </Text>
                <Text size="xs" c="dimmed">
                  <Prose text={row.common.description} />
                </Text>
              </Table.Td>
              {nodes.map((node) => (
                <Table.Td key={node} className={row.differs ? 'warning' : undefined}>
                  <Value setting={row.settings.get(node)} />
                </Table.Td>
              ))}
              <Table.Td>{row.common.default ?? '–'}</Table.Td>
              {editable && (
                <Table.Td>
                  {row.common.is_changeable ? (
                    <Button
                      size="compact-xs"
                      variant="default"
                      aria-label={`Change ${row.name}`}
                      onClick={() => onChange(row)}
                    >
                      Change
                    </Button>
                  ) : (
                    <Text size="xs" c="dimmed">
                      requires restart
                    </Text>
                  )}
                </Table.Td>
              )}
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}

function Value({ setting }: { setting: NodeSetting | undefined }) {
  if (!setting) return <Text size="xs">not in this version</Text>;
  return (
    <>
      <Text size="sm" style={{ overflowWrap: 'anywhere' }}>
        {shown(setting)}
      </Text>
      {setting.source !== 'default' && (
        <Text size="xs" c="dimmed">
          {origin(setting)}
          {setting.source === 'changed' &&
            (setting.until_ms == null ? ' until restart' : ` until ${time(setting.until_ms)}`)}
        </Text>
      )}
    </>
  );
}
