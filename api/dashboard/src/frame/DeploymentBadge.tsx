import { Badge } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useOperation } from '../api/description';
import { read, type Schemas } from '../api/request';

type Deployment = Schemas['DeploymentKind'];

const PATH = '/admin/settings/dashboard/deployment';
const BADGES = {
  local: { label: 'Local', color: 'blue.9' },
  fork: { label: 'Fork', color: 'violet.9' },
  production: { label: 'Production', color: 'red.9' },
};

export function useDeployment(): Deployment | undefined {
  return useQuery({
    queryKey: ['deployment'],
    queryFn: ({ signal }) => read<Deployment>(PATH, signal),
    enabled: useOperation('get', PATH),
    staleTime: 60_000,
  }).data;
}

/** Tells a local project from production on every page. */
export function DeploymentBadge() {
  const deployment = useDeployment();
  if (!deployment) return null;
  const { label, color } = BADGES[deployment.kind];
  return (
    <Badge size="sm" radius="sm" color={color} c="white" tt="none" flex="none" visibleFrom="xs">
      {label}
    </Badge>
  );
}
