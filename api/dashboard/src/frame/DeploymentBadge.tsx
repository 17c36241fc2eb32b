import { Badge } from '@mantine/core';
import { useDeployment } from './deployment';

const BADGES = {
  local: { label: 'Local', color: 'blue.9' },
  fork: { label: 'Fork', color: 'violet.9' },
  production: { label: 'Production', color: 'red.9' },
};

/** Tells a local cluster from production on every page. */
export function DeploymentBadge() {
  const { deployment } = useDeployment();
  if (!deployment) return null;
  const { label, color } = BADGES[deployment.kind];
  return (
    <Badge size="sm" radius="sm" color={color} c="white" tt="none" flex="none" visibleFrom="xs">
      {label}
    </Badge>
  );
}
