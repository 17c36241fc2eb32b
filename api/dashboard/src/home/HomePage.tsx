import { Button, Group, Stack, Table, Text, Title } from '@mantine/core';
import { useQueries, useQuery } from '@tanstack/react-query';
import { lazy, Suspense } from 'react';
import { useAccess } from '../api/account';
import { collections, stats } from '../api/queries';
import { useDeployment } from '../frame/deployment';
import { useCollections } from '../frame/navigation';
import { Problems } from '../frame/Problems';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { Failure } from '../ui/Failure';
import { bytes, count } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { ActiveAlerts } from './ActiveAlerts';
import { Load } from './Load';
import { LocalStatus } from './LocalStatus';
import { NewestFailures } from './NewestFailures';
import { NewOperators } from './NewOperators';
import { ProtectionList, useReadiness } from './ProtectionList';
import { useTour } from './useTour';

// Most clusters are past it.
const Tour = lazy(() => import('./Tour'));

/** Collections whose figures are read for this page. */
const COLLECTIONS_MAX = 50;

export function HomePage() {
  const data = useCollections();
  const manages = useAccess('collections') !== 'none';
  const isEmpty = manages && data?.length === 0;
  const [hasTour, showTour] = useTour(isEmpty);
  const { deployment, isLoading } = useDeployment();
  const isLocal = deployment?.kind === 'local';
  const readiness = useReadiness();
  return (
    <Stack maw={1200}>
      <PageHeader title="Overview">
        <Group gap="sm">
          {manages && !hasTour && (
            <Button size="compact-sm" variant="subtle" onClick={() => showTour(true)}>
              Getting started
            </Button>
          )}
          {data?.length !== 0 && <PeriodPicker />}
        </Group>
      </PageHeader>
      <Problems />
      <ActiveAlerts />
      <NewOperators />
      {isLocal && (
        <LocalStatus
          readiness={readiness}
          onOpenTour={manages && !hasTour ? () => showTour(true) : undefined}
        />
      )}
      {manages && hasTour && (
        <Suspense>
          <Tour onHide={() => showTour(false)} />
        </Suspense>
      )}
      {!isLocal && !isLoading && <ProtectionList entries={readiness} />}
      {!isEmpty && (
        <>
          <Load />
          <NewestFailures />
          {manages && <Collections />}
        </>
      )}
    </Stack>
  );
}

function Collections() {
  const { data = [], error } = useQuery(collections);
  const shown = data.slice(0, COLLECTIONS_MAX);
  const figures = useQueries({ queries: shown.map(({ name }) => stats(name)) });
  return (
    <Stack className="card" gap={0} component="section">
      <Group justify="space-between" p="sm">
        <Title order={2}>Collections</Title>
        <PageLink to="/collections" size="sm">
          Manage
        </PageLink>
      </Group>
      {data.length === 0 && <Failure error={error} />}
      <Table.ScrollContainer minWidth={320}>
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Name</Table.Th>
              <Table.Th className="number">Documents</Table.Th>
              <Table.Th className="number">Size</Table.Th>
              <Table.Th className="number">Indexes</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {shown.map(({ name }, index) => {
              const figure = figures[index]?.data;
              return (
                <Table.Tr key={name}>
                  <Table.Td>
                    <PageLink to="/collections/$collection" params={{ collection: name }} size="sm">
                      {name}
                    </PageLink>
                  </Table.Td>
                  <Table.Td className="number">{figure ? count(figure.documents) : '–'}</Table.Td>
                  <Table.Td className="number">{bytes(figure?.bytes)}</Table.Td>
                  <Table.Td className="number">{figure?.indexes.length ?? '–'}</Table.Td>
                </Table.Tr>
              );
            })}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {data.length > shown.length && (
        <Text size="sm" c="dimmed" p="sm">
          and {count(data.length - shown.length)} more
        </Text>
      )}
    </Stack>
  );
}
