import { Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import { cluster } from '../api/queries';
import { Problems } from '../frame/Problems';
import { useEditable } from '../frame/settings';
import { Failure } from '../ui/Failure';
import { count } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { AddNode } from './AddNode';
import { Backups } from './Backups';
import { Commands } from './Commands';
import { Diagram } from './Diagram';
import { History } from './History';
import { NodeCards } from './NodeCards';

/** The nodes: who leads, who follows how closely, what they need, and work on them. */
export function ClusterPage() {
  const { data, error } = useQuery(cluster);
  const backsUp = useAccess('settings') !== 'none';
  const editable = useEditable('cluster');
  // What was known before the node stopped answering is no state of now.
  const isKnown = !error;
  return (
    <Stack maw={1200}>
      <PageHeader title="Nodes">
        {data && isKnown && (
          <Text size="sm" c="dimmed">
            term {data.term} · revision {count(data.revision)} · feature level {data.feature_level}
          </Text>
        )}
      </PageHeader>
      <Problems />
      {data ? (
        <>
          {isKnown && <Diagram topology={data} />}
          <NodeCards topology={data} isKnown={isKnown} />
          <History nodes={data.nodes.length} />
          {backsUp && <Backups />}
          {editable && <AddNode topology={data} />}
          <Commands topology={data} />
        </>
      ) : (
        <Failure error={error} />
      )}
    </Stack>
  );
}
