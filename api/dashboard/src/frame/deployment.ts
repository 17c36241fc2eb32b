/** Whether this cluster is local, a fork or in production. */
import { useQuery } from '@tanstack/react-query';
import { isLoopback } from '../api/loopback';
import { cluster, type Node } from '../api/queries';
import { read, type Schemas } from '../api/request';

export type Deployment = Schemas['DeploymentKind'];

const PATH = '/admin/settings/dashboard/deployment';

/**
 * Whether several nodes and the browser share one machine, as in the quickstart. A single node does
 * not count: in production, it often listens on loopback behind a proxy or an SSH tunnel.
 */
export function isLocalCluster(
  nodes: Pick<Node, 'http_addr' | 'peer_addr'>[],
  pageHost: string,
): boolean {
  const addresses = nodes.flatMap(({ http_addr, peer_addr }) => [http_addr, peer_addr]);
  return nodes.length > 1 && [pageHost, ...addresses].every(isLoopback);
}

/** `deployment` is missing while it loads, and if the request fails. */
export function useDeployment(): { deployment?: Deployment; isLoading: boolean } {
  const reported = useQuery({
    queryKey: ['deployment'],
    queryFn: ({ signal }) => read<Deployment>(PATH, signal),
    staleTime: 60_000,
  });
  const { data: isLocal, isFetched } = useQuery({
    ...cluster,
    select: ({ nodes }) => isLocalCluster(nodes, location.host),
  });
  if (reported.isLoading || !isFetched) return { isLoading: true };
  // The quickstart runs ordinary servers, which report themselves as production.
  if (isLocal && reported.data?.kind === 'production')
    return { deployment: { kind: 'local', project: '' }, isLoading: false };
  return { deployment: reported.data, isLoading: false };
}
