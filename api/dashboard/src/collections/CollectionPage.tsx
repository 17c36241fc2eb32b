import { Loader, Tabs } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { Suspense } from 'react';
import { useAccess } from '../api/account';
import { useOperation } from '../api/description';
import { stats as statsQuery } from '../api/queries';
import { bytes, plural } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import classes from './CollectionPage.module.css';
import { Configuration, Documents } from './lazyTabs';

const route = getRouteApi('/collections/$collection');

const TABS = [
  { value: 'documents', label: 'Documents' },
  { value: 'fields', label: 'Schema' },
  { value: 'indexes', label: 'Indexes' },
  { value: 'references', label: 'References' },
  { value: 'policies', label: 'Policies' },
  { value: 'triggers', label: 'Triggers' },
  { value: 'import', label: 'Import and export' },
  { value: 'api', label: 'API' },
  { value: 'settings', label: 'Settings' },
];

/** The home of a collection: its documents and its configuration. */
export function CollectionPage() {
  const { collection: name } = route.useParams();
  const { tab } = route.useSearch();
  const navigate = route.useNavigate();
  const configures = useAccess('collections') !== 'none';
  const protectable = useOperation('get', '/admin/collections/{collection}/policies');
  const { data: stats } = useQuery(statsQuery(name));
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
        title={name}
        // The table shows its own count, which depends on the filter.
        meta={
          stats &&
          bytes(stats.bytes) + (isDocuments ? '' : ` in ${plural(stats.documents, 'document')}`)
        }
      />
      <Tabs.List className={classes.tabs}>
        {tabs
          .filter(({ value }) => value !== 'policies' || protectable || current === value)
          .map(({ value, label }) => (
            <Tabs.Tab key={value} value={value}>
              {label}
            </Tabs.Tab>
          ))}
      </Tabs.List>
      <Tabs.Panel value={current} className={classes.panel}>
        <Suspense fallback={<Loader size="sm" />}>
          {isDocuments ? (
            <Documents collection={name} />
          ) : (
            <Configuration name={name} tab={tab ?? current} />
          )}
        </Suspense>
      </Tabs.Panel>
    </Tabs>
  );
}
