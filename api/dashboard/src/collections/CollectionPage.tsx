import { Loader, Tabs } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { Suspense } from 'react';
import { useAccess } from '../api/account';
import { collection as collectionQuery, collections, stats as statsQuery } from '../api/queries';
import { findTable, formatName, useDefinitions } from '../tables/relations';
import { SecurityBadge } from '../tables/SecurityBadge';
import { ButtonLink } from '../ui/ButtonLink';
import { bytes, plural } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import classes from './CollectionPage.module.css';
import { Configuration, Documents, TableRows } from './lazyTabs';

const route = getRouteApi('/collections/$collection');

const TABS = [
  { value: 'documents', label: 'Documents', sqlLabel: 'Rows' },
  { value: 'fields', label: 'Schema', sqlLabel: 'Columns' },
  { value: 'indexes', label: 'Indexes' },
  { value: 'references', label: 'References', sqlLabel: 'Foreign keys' },
  { value: 'policies', label: 'Policies' },
  { value: 'triggers', label: 'Triggers' },
  { value: 'import', label: 'Import and export' },
  { value: 'api', label: 'API' },
  { value: 'settings', label: 'Settings' },
];

/** The home of a collection: its documents and its configuration. */
export function CollectionPage() {
  const { collection: name } = route.useParams();
  const { tab, view, doc, filter, text, at } = route.useSearch();
  const navigate = route.useNavigate();
  const configures = useAccess('collections') !== 'none';
  const { data: stats } = useQuery(statsQuery(name));
  const listed = useQuery(collections).data?.find((it) => it.name === name);
  const { data: described = listed, isPending } = useQuery(collectionQuery(name));
  const isTable = described?.defined_in_sql === true;
  const table = findTable(useDefinitions(isTable), name);
  const hasRows = useAccess('sql') === 'write' && isTable;
  // Only the stored documents have a history, and other pages link to them by ID or filter.
  const showsRows = hasRows && !(view || doc || filter || text || at);
  const Content = showsRows ? TableRows : Documents;
  const isKnown = described !== undefined || !isPending;
  const tabs = configures ? TABS : TABS.slice(0, 1);
  // `schema` is the JSON view of the Schema tab.
  const wanted = tab === 'schema' ? 'fields' : tab;
  const current = tabs.find(({ value }) => value === wanted)?.value ?? 'documents';
  const isDocuments = current === 'documents';
  return (
    <Tabs
      // No state of one collection carries over to another.
      key={name}
      className={classes.page}
      mod={{ fill: isDocuments }}
      value={current}
      // The other parameters describe the table, which is unchanged when the user returns to it.
      onChange={(to) =>
        navigate({
          search: (before) => ({ ...before, tab: to && to !== 'documents' ? to : undefined }),
        })
      }
    >
      <PageHeader
        title={table ? formatName(table) : name}
        // The table shows its own count, which depends on the filter.
        meta={
          <>
            {stats && bytes(stats.bytes)}
            {stats &&
              !isDocuments &&
              ` in ${plural(stats.documents, isTable ? 'row' : 'document')}`}{' '}
            {table && <SecurityBadge subject={table} />}
          </>
        }
      >
        {isDocuments && hasRows && !showsRows && (
          <ButtonLink to="/collections/$collection" params={{ collection: name }}>
            Back to the table editor
          </ButtonLink>
        )}
      </PageHeader>
      <Tabs.List className={classes.tabs}>
        {tabs.map(({ value, label, sqlLabel = label }) => (
          <Tabs.Tab key={value} value={value}>
            {isTable ? sqlLabel : label}
          </Tabs.Tab>
        ))}
      </Tabs.List>
      <Tabs.Panel value={current} className={classes.panel}>
        <Suspense fallback={<Loader size="sm" />}>
          {isDocuments ? (
            isKnown && <Content collection={name} />
          ) : (
            <Configuration name={name} tab={tab ?? current} />
          )}
        </Suspense>
      </Tabs.Panel>
    </Tabs>
  );
}
