import { List, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { outline, useOperation } from '../api/description';
import { cluster } from '../api/queries';
import { Code } from '../ui/Code';
import { scheduled } from './backups';
import { Part } from './Part';
import { worstDay } from './recovery';

/** What to do when a majority is lost for good, or the data is wrong: with this cluster's target. */
export function WorstDay() {
  const schedules = useOperation('get', '/admin/backups/schedule');
  const { data } = useQuery({ ...scheduled, enabled: schedules });
  const { data: topology } = useQuery(cluster);
  const isDescribed = useQuery(outline).data !== undefined;
  const commands = isDescribed ? worstDay(schedules, data, topology?.cluster_id) : undefined;
  return (
    <Part title="The worst day">
      <Text size="sm">
        Most nodes are gone for good, or the data is wrong. This page may be gone then, too: keep a
        copy of these lines in another place.
      </Text>
      <List type="ordered" size="sm" spacing="xs">
        <List.Item>
          Stop the nodes that are left: <code>systemctl stop aerodb</code>.
        </List.Item>
        <List.Item>
          Is the data folder of one node left, and its data right? Copy the folder, then{' '}
          <code>aerodb cluster recover --data-dir /var/lib/aerodb</code>. Otherwise restore the last
          backup:
        </List.Item>
      </List>
      {commands && <Code text={commands} label="Commands of the worst day" />}
      <List type="ordered" size="sm" spacing="xs" start={3}>
        <List.Item>Look at the data. The node is a new cluster of one.</List.Item>
        <List.Item>Let the other machines join, each with an empty data folder.</List.Item>
        <List.Item>
          Release it, once it takes the place of the old cluster:{' '}
          <code>aerodb cluster release</code>. Until then it sends no mail and calls no webhook.
        </List.Item>
      </List>
    </Part>
  );
}
