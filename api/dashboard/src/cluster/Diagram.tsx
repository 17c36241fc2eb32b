import { Paper, Stack, Text, Title } from '@mantine/core';
import type { Node, Topology } from '../api/queries';
import { following, type Pace } from './replication';

const COLORS: Record<Pace, string> = {
  level: 'var(--mantine-color-green-7)',
  behind: 'var(--mantine-color-orange-7)',
  away: 'var(--mantine-color-red-7)',
};
/** Room that the name and the lag of a node need. */
const COLUMN_PX = 104;
const LINES_PX = 40;

/** The leader, and below it the nodes that follow, each with its lag. */
export function Diagram({ topology }: { topology: Topology }) {
  const leader = topology.nodes.find(({ id }) => id === topology.leader);
  const followers = topology.nodes.filter((node) => node !== leader);
  if (topology.nodes.length < 2) return null;
  const columns = followers.length;
  return (
    <Stack
      className="card"
      p="sm"
      gap="xs"
      component="section"
      aria-label="Replication"
      style={{ overflowX: 'auto' }}
    >
      <Title order={2}>Replication</Title>
      <div style={{ minWidth: columns * COLUMN_PX, width: '100%', maxWidth: 720, margin: 'auto' }}>
        <div style={{ display: 'flex', justifyContent: 'center' }}>
          {leader ? (
            <Box title={`Node ${leader.id}`} text="leader" color={COLORS.level} />
          ) : (
            <Box title="No leader" text="waiting for an election" color={COLORS.away} />
          )}
        </div>
        <svg
          aria-hidden="true"
          width="100%"
          height={LINES_PX}
          viewBox={`0 0 ${columns} 1`}
          preserveAspectRatio="none"
          style={{ display: 'block' }}
        >
          {leader &&
            followers.map((node, at) => <Line key={node.id} node={node} {...{ at, columns }} />)}
        </svg>
        <div style={{ display: 'grid', gridTemplateColumns: `repeat(${columns}, 1fr)` }}>
          {followers.map((node) => {
            const { pace, text } = following(node);
            const name = `Node ${node.id}${node.role === 'learner' ? ', read replica' : ''}`;
            return (
              <div
                key={node.id}
                style={{ display: 'flex', justifyContent: 'center', padding: '0 4px' }}
              >
                <Box title={name} text={text} color={COLORS[pace]} />
              </div>
            );
          })}
        </div>
      </div>
    </Stack>
  );
}

function Line({ node, at, columns }: { node: Node; at: number; columns: number }) {
  const { pace } = following(node);
  return (
    <line
      x1={columns / 2}
      y1={0}
      x2={at + 0.5}
      y2={1}
      stroke={COLORS[pace]}
      strokeWidth={2}
      strokeDasharray={pace === 'away' ? '4 5' : undefined}
      vectorEffect="non-scaling-stroke"
    />
  );
}

function Box({ title, text, color }: { title: string; text: string; color: string }) {
  return (
    <Paper
      className="card"
      px="sm"
      py={6}
      ta="center"
      style={{ borderTop: `3px solid ${color}`, minWidth: 90 }}
    >
      <Text size="sm" fw={600}>
        {title}
      </Text>
      <Text size="xs" c="dimmed">
        {text}
      </Text>
    </Paper>
  );
}
