import { Button, Group, Loader, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useNavigate, useSearch } from '@tanstack/react-router';
import { useState } from 'react';
import { stats } from '../api/queries';
import { type Marks, NO_MARKS } from '../documents/marks';
import { useUndoKey } from '../documents/useUndoKey';
import { useEditable } from '../frame/settings';
import { CallerInput } from '../policies/CallerInput';
import { describeUser } from '../sql/RunAsUser';
import { definitions } from '../sql/sql';
import { findTable, type Relation } from '../tables/relations';
import { AddButton } from '../ui/AddButton';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { FormModal } from '../ui/FormModal';
import { count, plural } from '../ui/format';
import { done } from '../ui/notify';
import { readKey, toGridRows } from './grid';
import { RowFilters } from './RowFilters';
import { RowForm } from './RowForm';
import { RowGrid } from './RowGrid';
import {
  countRows,
  deleteRows,
  PAGE_ROWS,
  parseFilters,
  type RowFilter,
  selectPage,
} from './statements';
import { refreshRows, textRows, writeRows } from './store';

type RowSearch = Partial<Record<'where' | 'sort' | 'page' | 'as', string | undefined>>;

export function TableRows({ collection }: { collection: string }) {
  const { data, error } = useQuery(definitions);
  const table = findTable(data, collection);
  if (!table) return error ? <Failure error={error} /> : <Loader size="sm" />;
  return <Rows relation={table} />;
}

/** The page of rows that the URL selects, and the number of rows on all pages if it is known. */
function usePage(relation: Relation, search: RowSearch) {
  const parsed = parseFilters(search.where);
  const filters = parsed ?? [];
  const page = /^[1-9]\d{0,8}$/.test(search.page ?? '') ? Number(search.page) : 1;
  const shape = JSON.stringify([relation.columns, search.as]);
  const { data, error, isFetching, isPlaceholderData } = useQuery({
    ...textRows(selectPage(relation, filters, search.sort, page), search.as),
    enabled: parsed !== undefined,
    meta: { shape },
    // Earlier rows must not appear under other columns, or as those of another user.
    placeholderData: (rows, query) => (query?.meta?.shape === shape ? rows : undefined),
  });
  const hasMore = (data?.length ?? 0) > PAGE_ROWS;
  const isPaged = hasMore || page > 1;
  const isWhole = Boolean(relation.collection) && filters.length === 0 && !search.as;
  const stored = useQuery({ ...stats(relation.collection ?? ''), enabled: isWhole }).data;
  const counted = useQuery({
    ...textRows(countRows(relation, filters), search.as),
    enabled: isPaged && !isWhole && !isPlaceholderData,
  }).data;
  const total = isWhole ? stored?.documents : counted && Number(counted[0]?.[0]);
  return {
    filters,
    page,
    hasMore,
    isFetching,
    rows: parsed && data && toGridRows(relation, data.slice(0, PAGE_ROWS)),
    total: isPaged ? total : data?.length,
    error: parsed ? error : 'The filter in this URL is not valid.',
  };
}

/** The rows of a table or view. */
export function Rows({ relation }: { relation: Relation }) {
  const { collection, columns } = relation;
  const search: RowSearch = useSearch({ strict: false });
  const navigate = useNavigate();
  const go = (change: RowSearch) =>
    navigate({ to: '.', search: (before) => ({ ...before, page: undefined, ...change }) });
  const filterBy = (to: RowFilter[]) =>
    go({ where: to.length > 0 ? JSON.stringify(to) : undefined });
  const { rows, total, filters, page, hasMore, isFetching, error } = usePage(relation, search);
  const isTable = collection !== undefined && !relation.outline?.is_materialized_view;
  // A write would have the admin's privileges, not those of the user.
  const canInsert = useEditable('sql') && isTable && !search.as;
  const editable = canInsert && relation.primary_key.length > 0;
  const [marks, setMarks] = useState<Marks>(NO_MARKS);
  const [dialog, setDialog] = useState<'insert' | 'delete' | 'user'>();
  const [user, setUser] = useState('');
  const close = () => setDialog(undefined);
  const keys =
    rows?.filter(({ id }) => marks.ids.has(id)).map((row) => readKey(relation, row)) ?? [];
  const selection = plural(keys.length, 'row');
  useUndoKey(editable);

  async function deleteSelected() {
    const { rowCount } = await writeRows(deleteRows(relation, keys));
    setMarks(NO_MARKS);
    done(`Deleted ${plural(rowCount, 'row')}`);
  }

  return (
    <Stack gap="xs" h="100%">
      <Group justify="space-between" align="flex-start" gap="xs">
        <RowFilters
          columns={columns.map(({ name }) => name)}
          filters={filters}
          onChange={filterBy}
        />
        <Group gap={6}>
          {editable && keys.length > 0 && (
            <Button size="xs" color="red.9" onClick={() => setDialog('delete')}>
              Delete {selection}
            </Button>
          )}
          <Button size="xs" variant="default" onClick={refreshRows}>
            Refresh
          </Button>
          <Button size="xs" variant="default" onClick={() => setDialog('user')}>
            View as user
          </Button>
          {canInsert && <AddButton onClick={() => setDialog('insert')}>Insert row</AddButton>}
        </Group>
      </Group>
      {search.as && (
        <Group gap="xs" role="status">
          <Text size="sm" className="warning wrap">
            Viewing as {describeUser(search.as)}. Policies and grants apply.
          </Text>
          <Button size="compact-xs" variant="default" onClick={() => go({ as: undefined })}>
            Back to admin
          </Button>
        </Group>
      )}
      <Failure error={error} />
      {rows?.length === 0 && (
        <Empty title="No rows">
          {filters.length > 0
            ? 'No row matches these filters.'
            : `Columns: ${columns.map(({ name }) => name).join(', ')}`}
        </Empty>
      )}
      {rows && rows.length > 0 && (
        <RowGrid
          key={page}
          relation={relation}
          rows={rows}
          asUser={search.as}
          editable={editable}
          order={search.sort}
          marks={marks}
          onOrder={(sort) => go({ sort })}
          onMark={setMarks}
          onDelete={() => setDialog('delete')}
          onFilter={(filter) => filterBy([...filters, filter])}
        />
      )}
      <Group gap="xs">
        {(hasMore || page > 1) && (
          <>
            <Button
              size="xs"
              variant="default"
              disabled={page === 1}
              onClick={() => go({ page: String(page - 1) })}
            >
              Previous
            </Button>
            <Text size="sm">Page {count(page)}</Text>
            <Button
              size="xs"
              variant="default"
              disabled={!hasMore}
              onClick={() => go({ page: String(page + 1) })}
            >
              Next
            </Button>
          </>
        )}
        <Text size="sm" c="dimmed">
          {total !== undefined && plural(total, 'row')}
          {canInsert && !editable && ' · Rows without a primary key cannot be edited here.'}
        </Text>
        {isFetching && <Loader size="xs" role="status" aria-label="Loading" />}
        {error && search.sort && (
          <Button size="xs" variant="default" onClick={() => go({ sort: undefined })}>
            Remove sorting
          </Button>
        )}
        {collection && (
          <ButtonLink
            ml="auto"
            to="/collections/$collection"
            params={{ collection }}
            search={{ view: 'documents' }}
          >
            History and bulk edits
          </ButtonLink>
        )}
      </Group>
      {dialog === 'insert' && (
        <RowForm table={relation} edit={{ columns, stored: [] }} onClose={close} />
      )}
      {dialog === 'delete' && (
        <FormModal
          opened
          isDestructive
          title={`Delete ${selection}?`}
          submit="Delete"
          failed="Could not delete"
          disabled={keys.length === 0}
          onSubmit={deleteSelected}
          onClose={close}
        >
          <Text size="sm">Triggers run, and foreign keys can delete rows of other tables too.</Text>
        </FormModal>
      )}
      {dialog === 'user' && (
        <FormModal
          opened
          title="View as user"
          submit="View rows"
          failed="Could not switch"
          draft={null}
          onSubmit={() => go({ as: user.trim() || 'anon' })}
          onClose={close}
        >
          <CallerInput value={user} onChange={setUser} />
        </FormModal>
      )}
    </Stack>
  );
}
