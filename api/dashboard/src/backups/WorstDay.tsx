import { List, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { cluster } from '../api/queries';
import { Code } from '../ui/Code';
import { scheduled } from './backups';
import { Part } from './Part';
import { worstDay } from './recovery';

/** What to do when a majority is lost for good, or the data is wrong: with this cluster's target. */
export function WorstDay() {
  const { data } = useQuery(scheduled);
  const { data: topology } = useQuery(cluster);
  const commands = worstDay(data, topology?.cluster_id);
  return (
    <Part title="Disaster recovery">
      <Text size="sm">
        Follow these steps if a majority of the nodes is permanently lost or the data is wrong. This
        page may be unavailable then, so keep a copy elsewhere.
      </Text>
      <List type="ordered" size="sm" spacing="xs">
        <List.Item>
          Stop the remaining nodes: <code>systemctl stop aerodb</code>.
        </List.Item>
        <List.Item>
          If one node's data directory is intact, copy it and then run{' '}
          <code>aerodb cluster recover --data-dir /var/lib/aerodb</code>. Otherwise restore the last
          backup:
        </List.Item>
      </List>
      {commands && <Code text={commands} label="Disaster recovery commands" />}
      <List type="ordered" size="sm" spacing="xs" start={3}>
        <List.Item>Check the data. The node is now a new single-node cluster.</List.Item>
        <List.Item>Join the other nodes, each with an empty data directory.</List.Item>
        <List.Item>
          When the new cluster replaces the old one, release it: <code>aerodb cluster release</code>
          . Until then it does not send email or call webhooks.
        </List.Item>
      </List>
    </Part>
  );
}
