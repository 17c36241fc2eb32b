import { Loader, Stack, Tabs, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useAccess } from '../api/account';
import classes from '../collections/CollectionPage.module.css';
import { Rows } from '../rows/Rows';
import { definitions } from '../sql/sql';
import { Code } from '../ui/Code';
import { Failure } from '../ui/Failure';
import { PageHeader } from '../ui/PageHeader';
import { findByName, formatName } from './relations';
import { SecurityBadge } from './SecurityBadge';

const route = getRouteApi('/views');

/** The rows and the definition of a view. */
export function ViewPage() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const { data, error, isFetching } = useQuery(definitions);
  const canQuery = useAccess('sql') === 'write';
  const view = findByName(data?.views ?? [], search);
  if (!view)
    return isFetching ? (
      <Loader size="sm" />
    ) : (
      <Failure error={error ?? 'This view does not exist.'} />
    );
  const tab = canQuery && search.tab !== 'definition' ? 'rows' : 'definition';
  const columns = view.columns.map((column) => ({ ...column, not_null: false, source: 'plain' }));
  return (
    <Tabs
      key={formatName(view)}
      className={classes.page}
      mod={{ fill: tab === 'rows' }}
      value={tab}
      onChange={(to) => navigate({ search: (before) => ({ ...before, tab: to ?? undefined }) })}
    >
      <PageHeader
        title={formatName(view)}
        meta={
          <>
            View <SecurityBadge subject={view} />
          </>
        }
      />
      <Tabs.List className={classes.tabs}>
        {canQuery && <Tabs.Tab value="rows">Rows</Tabs.Tab>}
        <Tabs.Tab value="definition">Definition</Tabs.Tab>
      </Tabs.List>
      <Tabs.Panel value={tab} className={classes.panel}>
        {tab === 'rows' ? (
          <Rows relation={{ schema: view.schema, name: view.name, columns, primary_key: [] }} />
        ) : (
          <Stack maw={1100}>
            <Text size="sm">
              {view.is_invoker
                ? 'The policies of its tables apply to each caller.'
                : 'It runs with its owner’s privileges, so the policies of its tables do not apply.'}{' '}
              Granted to: {view.grantees.join(', ') || 'no role'}.
            </Text>
            <Code text={view.query} label="Query of the view" maxHeight="70dvh" isWrapped />
          </Stack>
        )}
      </Tabs.Panel>
    </Tabs>
  );
}
