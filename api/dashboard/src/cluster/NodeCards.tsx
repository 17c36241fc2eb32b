import { Badge, Group, SimpleGrid, Stack, Table, Title } from '@mantine/core';
import type { Node, Topology } from '../api/queries';
import { useEditable } from '../frame/settings';
import { bytes, duration, time } from '../ui/format';
import { describeRepairs, describeScrub } from './integrity';
import { NodeMenu } from './NodeMenu';
import { Promote } from './Promote';
import { describeLastLag, following } from './replication';
import { useLoad } from './useLoad';

const STATES: Record<string, string> = {
  healthy: 'green',
  lagging: 'orange',
  recovering: 'blue',
  paused: 'gray',
  drained: 'gray',
  unreachable: 'red',
};

/** A card for each node. `isKnown`: the cluster answers, so that the states are those of now. */
export function NodeCards({ topology, isKnown }: { topology: Topology; isKnown: boolean }) {
  const load = useLoad(topology);
  const editable = useEditable('cluster') && isKnown;
  return (
    <SimpleGrid cols={{ base: 1, sm: 2, lg: 3 }}>
      {topology.nodes.map((node) => (
        <Stack
          key={node.id}
          className="card"
          p="sm"
          gap="xs"
          component="section"
          aria-label={`Node ${node.id}`}
        >
          <Group justify="space-between">
            <Group gap="xs">
              <Title order={2}>Node {node.id}</Title>
              {isKnown && (
                <Badge variant={node.role === 'leader' ? 'filled' : 'default'} tt="none">
                  {node.role}
                </Badge>
              )}
            </Group>
            <Group gap={4}>
              <Badge variant="dot" color={(isKnown && STATES[node.state]) || 'gray'} tt="none">
                {isKnown ? node.state : 'unknown'}
              </Badge>
              {editable && <NodeMenu node={node} />}
            </Group>
          </Group>
          <Details rows={isKnown ? rows(node, load.get(node.id)) : [['Address', node.http_addr]]} />
          {editable && node.role === 'follower' && isFit(node) && <Promote node={node} />}
        </Stack>
      ))}
    </SimpleGrid>
  );
}

const isFit = ({ state }: Node) => !['unreachable', 'paused', 'drained'].includes(state);

/** What is known of a node; one that does not answer has no figures of now. */
function rows(node: Node, cpu: number | undefined): [string, string][] {
  const heard = node.last_contact_ms;
  if (node.state === 'unreachable')
    return [
      ['Address', node.http_addr || '–'],
      ['Last contact', heard == null ? 'never' : `${duration(heard)} ago`],
      ['Log', describeLastLag(node)],
    ];
  const room = `${bytes(node.disk_used_bytes)}, ${bytes(node.disk_free_bytes)} free`;
  const { snapshot_transfer: transfer, certificate_expires_ms: expires } = node;
  const found: [string, string | undefined][] = [
    ['Address', node.http_addr],
    ['Log', node.role === 'leader' ? undefined : following(node).text],
    ['CPU', cpu === undefined ? '–' : `${Math.round(cpu * 100)} % of a core`],
    ['Memory', node.memory_bytes ? bytes(node.memory_bytes) : '–'],
    ['Data', node.disk_used_bytes == null ? '–' : room],
    ['Uptime', duration(node.uptime_ms || undefined)],
    ['Last scrub', describeScrub(node, Date.now())],
    ['Repairs', describeRepairs(node, Date.now())],
    [
      'Zone',
      node.zone
        ? node.zone + (node.preferred_leader ? ' (preferred for the leader)' : '')
        : undefined,
    ],
    ['Mismatched settings', node.mismatched_settings?.join(', ') || undefined],
    ['Version', node.version],
    ['Build', node.optimized === false ? 'Development (slower)' : undefined],
    ['Certificate', expires == null ? undefined : `until ${time(expires)}`],
    [
      'Snapshot',
      transfer ? `${bytes(transfer.sent_bytes)} of ${bytes(transfer.total_bytes)}` : undefined,
    ],
    ['Time left', node.catch_up_seconds ? duration(node.catch_up_seconds * 1000) : undefined],
  ];
  return found.filter((row): row is [string, string] => row[1] !== undefined);
}

function Details({ rows }: { rows: [string, string][] }) {
  return (
    <Table withRowBorders={false} verticalSpacing={2} horizontalSpacing={0}>
      <Table.Tbody>
        {rows.map(([name, value]) => (
          <Table.Tr key={name}>
            <Table.Th w={90} fw={400} c="dimmed">
              {name}
            </Table.Th>
            <Table.Td>{value}</Table.Td>
          </Table.Tr>
        ))}
      </Table.Tbody>
    </Table>
  );
}
