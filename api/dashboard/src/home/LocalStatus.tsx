import { Anchor, Button, Group, Stack, Text, ThemeIcon, Title } from '@mantine/core';
import { IconAlertTriangle, IconCheck, IconChevronDown, IconChevronUp } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { cluster, type Topology } from '../api/queries';
import { isClusterHealthy } from '../cluster/problems';
import { plural } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { ProtectionList } from './ProtectionList';
import { STEP_TITLES, STEPS, useDoneSteps } from './progress';
import type { ReadinessEntry } from './unprotected';

const route = getRouteApi('/');

/** The health of a local cluster and the next step. The readiness list opens on request. */
export function LocalStatus(props: {
  readiness: ReadinessEntry[];
  /** Missing while the tour is open, which shows the next step itself. */
  onOpenTour: (() => void) | undefined;
}) {
  const { readiness, onOpenTour } = props;
  const { data: topology, error } = useQuery(cluster);
  const isOpen = route.useSearch().show === 'readiness';
  const navigate = route.useNavigate();
  const toggleReadiness = () =>
    void navigate({
      search: (before) => ({ ...before, show: isOpen ? undefined : 'readiness' }),
      replace: true,
    });
  // `Problems` says that the cluster does not respond.
  if (!topology || error) return null;
  const isHealthy = isClusterHealthy(topology);
  return (
    <>
      <Group className="card" p="md" component="section" aria-label="Local cluster">
        <Group flex="1 1 320px" wrap="nowrap" align="flex-start" gap="sm">
          <ThemeIcon radius="xl" color={isHealthy ? 'green.8' : 'orange.8'}>
            {isHealthy ? <IconCheck size={18} /> : <IconAlertTriangle size={16} />}
          </ThemeIcon>
          <Stack gap={2}>
            <Title order={2}>
              {isHealthy ? 'Your local cluster is healthy' : 'Your local cluster needs attention'}
            </Title>
            <Text size="sm" c="dimmed">
              {describeNodes(topology)}
            </Text>
            {onOpenTour && <NextStep onOpenTour={onOpenTour} />}
          </Stack>
        </Group>
        {readiness.length > 0 && (
          <Button
            size="xs"
            variant="default"
            aria-expanded={isOpen}
            rightSection={isOpen ? <IconChevronUp size={14} /> : <IconChevronDown size={14} />}
            onClick={toggleReadiness}
          >
            Production readiness ({readiness.length})
          </Button>
        )}
      </Group>
      {isOpen && <ProtectionList entries={readiness} />}
    </>
  );
}

function describeNodes({ nodes, leader }: Topology): string {
  const running = nodes.filter(({ state }) => state !== 'unreachable').length;
  const count = `${running} of ${plural(nodes.length, 'node')} running on this machine.`;
  return leader == null ? count : `${count} Node ${leader} is the leader.`;
}

function NextStep({ onOpenTour }: { onOpenTour: () => void }) {
  const done = useDoneSteps();
  if (!done) return null;
  // A colleague cannot reach a local cluster.
  const next = STEPS.find((name) => name !== 'colleague' && !done.includes(name));
  return (
    <Text size="sm">
      Next step:{' '}
      {next ? (
        <Anchor component="button" inherit underline="always" onClick={onOpenTour}>
          {STEP_TITLES[next]}
        </Anchor>
      ) : (
        <PageLink to="/" search={{ show: 'readiness' }} inherit underline="always">
          Prepare for production
        </PageLink>
      )}
    </Text>
  );
}
