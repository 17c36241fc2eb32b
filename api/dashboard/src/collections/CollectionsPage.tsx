import { Badge, Group, Stack, Table, Text, Title } from '@mantine/core';
import { useQueries, useQuery } from '@tanstack/react-query';
import { lazy, Suspense, useState } from 'react';
import { type Collection, collections, stats } from '../api/queries';
import { useOpening } from '../frame/opening';
import { useEditable } from '../frame/settings';
import { RelationList } from '../tables/RelationList';
import { listViews, useDefinitions } from '../tables/relations';
import { AddButton } from '../ui/AddButton';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { bytes, count } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { usePagedList } from '../ui/usePagedList';
import { ImportNew } from './ImportNew';
import { NewCollection } from './NewCollection';

const NewTable = lazy(() => import('../tables/NewTable'));
const References = lazy(() => import('./ReferenceDiagram'));
/** A larger diagram takes too long to lay out, and cannot be read. */
const DIAGRAM_COLLECTIONS_MAX = 500;

export function CollectionsPage() {
  const { data, error } = useQuery(collections);
  const defined = useDefinitions();
  const tables = new Set(defined?.tables.map(({ collection }) => collection));
  const hasSql = tables.size > 0 || listViews(defined).length > 0;
  const native = data?.filter(({ name }) => !tables.has(name)) ?? [];
  const [isCreating, setCreating] = useState(false);
  useOpening('table', () => setCreating(true));
  const { shown, controls } = usePagedList(native, 'Find a collection', ({ name }) => name);
  const figures = useQueries({ queries: shown.map(({ name }) => stats(name)) });
  const editable = useEditable('collections');
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Tables and collections"
        description="SQL tables have typed columns. Collections store documents, with an optional schema."
      >
        {editable && (
          <Group gap="xs">
            <ImportNew />
            <NewCollection />
            <AddButton onClick={() => setCreating(true)}>New table</AddButton>
          </Group>
        )}
      </PageHeader>
      {error && <Failure error={error} />}
      {editable && isCreating && (
        <Suspense>
          <NewTable onClose={() => setCreating(false)} />
        </Suspense>
      )}
      {defined && <RelationList defined={defined} />}
      {hasSql && native.length > 0 && <Title order={2}>Document collections</Title>}
      {data?.length === 0 && !hasSql && (
        <Empty
          title="No collections yet"
          action={
            editable && (
              <ButtonLink to="/collections" hash="new">
                Create your first collection
              </ButtonLink>
            )
          }
        >
          A collection stores documents, such as tasks or customers. Create one and define its
          fields, or drop a CSV or JSON file on this page.
        </Empty>
      )}
      {controls}
      {native.length > 0 && (
        <Table.ScrollContainer minWidth={600} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th className="number">Documents</Table.Th>
                <Table.Th className="number">Size</Table.Th>
                <Table.Th className="number">History</Table.Th>
                <Table.Th className="number">Indexes</Table.Th>
                <Table.Th>Schema</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {shown.map((collection, index) => {
                const figure = figures[index]?.data;
                return (
                  <Table.Tr key={collection.name}>
                    <Table.Td>
                      <PageLink
                        size="sm"
                        to="/collections/$collection"
                        params={{ collection: collection.name }}
                      >
                        {collection.name}
                      </PageLink>
                    </Table.Td>
                    <Table.Td className="number">{figure ? count(figure.documents) : '–'}</Table.Td>
                    <Table.Td className="number">{bytes(figure?.bytes)}</Table.Td>
                    <Table.Td className="number">{bytes(figure?.history_bytes)}</Table.Td>
                    <Table.Td className="number">{figure?.indexes.length ?? '–'}</Table.Td>
                    <Table.Td>
                      <State collection={collection} />
                    </Table.Td>
                  </Table.Tr>
                );
              })}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {data && data.length > 1 && data.length <= DIAGRAM_COLLECTIONS_MAX && (
        <Stack className="card" p="sm" gap="xs">
          <Title order={2}>Diagram</Title>
          <Suspense>
            <References collections={data} />
          </Suspense>
        </Stack>
      )}
    </Stack>
  );
}

function State({ collection }: { collection: Collection }) {
  const { schema, validation, schema_change: change, builds = [] } = collection;
  return (
    <Group gap={6}>
      <Text size="sm">{schema ? (validation ?? 'strict') : '–'}</Text>
      {collection.defined_in_sql && (
        <Badge size="sm" variant="default" tt="none">
          defined in SQL
        </Badge>
      )}
      {change && (
        <Badge
          size="sm"
          variant="light"
          color={change.state === 'failed' ? 'red' : 'blue'}
          tt="none"
        >
          schema validation {change.state === 'failed' ? 'failed' : 'in progress'}
        </Badge>
      )}
      {builds.map(({ index, progress }) => (
        <Badge key={index} size="sm" variant="light" tt="none">
          {index} {Math.round(progress * 100)} %
        </Badge>
      ))}
    </Group>
  );
}
