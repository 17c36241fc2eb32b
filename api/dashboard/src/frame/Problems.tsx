import { Alert, Stack } from '@mantine/core';
import { IconAlertTriangle, IconInfoCircle, IconPlugConnectedX } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { hasOthers } from '../api/members';
import { cluster } from '../api/queries';
import { ApiError } from '../api/request';
import { PREFIX } from '../api/site';
import { problems } from '../cluster/problems';

const COLORS = { critical: 'red', warning: 'orange', notice: 'blue' } as const;

/** Everything that is wrong with the cluster; nothing while all is well. */
export function Problems({ critical = false }: { critical?: boolean }) {
  const { data, error } = useQuery(cluster);
  // Above a page they stand alone, elsewhere in a list with a gap of its own.
  const below = critical ? 'md' : 0;
  const found = (data ? problems(data) : []).filter(
    (problem) => !critical || problem.severity === 'critical',
  );
  if (error) return <NoAnswer error={error} mb={below} />;
  if (found.length === 0) return null;
  return (
    <Stack gap="xs" role="status" mb={below}>
      {found.map(({ severity, title, advice }) => (
        <Alert
          key={title}
          color={COLORS[severity]}
          icon={severity === 'notice' ? <IconInfoCircle /> : <IconAlertTriangle />}
          title={title}
        >
          {advice}
        </Alert>
      ))}
    </Stack>
  );
}

/** No node answers that this page can reach. At their own addresses others may have the same page. */
function NoAnswer({ error, mb }: { error: Error; mb: 'md' | 0 }) {
  const { data } = useQuery(cluster);
  // Members that the page reaches have been asked already.
  const others = hasOthers() ? [] : (data?.nodes.filter((node) => node.id !== data.node) ?? []);
  const starting = error instanceof ApiError && error.code === 'starting';
  return (
    <Alert
      color="red"
      icon={<IconPlugConnectedX />}
      title={
        starting
          ? 'This node is starting'
          : hasOthers()
            ? 'Cannot reach any node in the cluster'
            : 'This node is not responding'
      }
      role="alert"
      mb={mb}
    >
      {starting ? error.message : 'The page reconnects automatically when a node is available.'}
      {others.length > 0 && (
        <>
          {' '}
          Open this page on another node:{' '}
          {others.map((node) => (
            <a
              key={node.id}
              href={`${location.protocol}//${node.http_addr}${location.pathname.slice(PREFIX.length)}${location.search}`}
              style={{ marginRight: 12 }}
            >
              {node.http_addr}
            </a>
          ))}
        </>
      )}
    </Alert>
  );
}
