import { Stack, Text, Title } from '@mantine/core';
import type { Topology } from '../api/queries';
import { Code } from '../ui/Code';
import { quoted } from '../ui/snippets';

/** What is done on the command line, with this cluster's addresses. */
export function Commands({ topology }: { topology: Topology }) {
  const urls = topology.nodes
    .map(({ http_addr }) => `${location.protocol}//${http_addr}`)
    .join(',');
  return (
    <Stack className="card" p="sm" gap="xs" component="section">
      <Title order={2}>From the command line</Title>
      <Text size="sm" c="dimmed">
        Set the service key in <code>AERODB_TOKEN</code>.
      </Text>
      <Code text={`export AERODB_URL=${quoted(urls)}\naerodb cluster status`} label="Commands" />
    </Stack>
  );
}
