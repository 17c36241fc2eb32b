import { Button, Group, Loader, Stack, Text } from '@mantine/core';
import { IconMap } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { lazy, Suspense, useMemo, useRef, useState } from 'react';
import { collection as collectionQuery, stats } from '../api/queries';
import { targetOf, USERS } from '../fields/definition';
import { useNamedFields } from '../fields/NamedValue';
import { documentTitle, titleSchema } from '../fields/titles';
import { useEditable } from '../frame/settings';
import { CodeMenu } from '../ui/CodeMenu';
import { Failure } from '../ui/Failure';
import { count, plural } from '../ui/format';
import { queryCall } from '../ui/snippets';
import { BulkMenu } from './BulkMenu';
import { CellMenu, type CellPlace } from './CellMenu';
import { ColumnMenu } from './ColumnMenu';
import { columns as columnsOf, columnsText, fields as fieldsOf, useWidths } from './columns';
import classes from './Documents.module.css';
import { DocumentTable } from './DocumentTable';
import { FilterBar } from './FilterBar';
import { narrowed, readFilter, text as textOf } from './filter';
import { type Asked, MarkBar } from './MarkBar';
import { type Marks, NO_MARKS } from './marks';
import { NewDocument } from './NewDocument';
import { OrderMenu } from './OrderMenu';
import { SearchNotice, SeenBy } from './SearchNotice';
import { SimilarTo } from './Similar';
import { placeFields, vectorFields } from './searchIndexes';
import { body } from './store';
import { Live, Nothing } from './TableState';
import { TimeMenu } from './TimeMenu';
import { UnsavedCells } from './UnsavedCells';
import { useCellEdit } from './useCellEdit';
import { useColumnTypes } from './useColumnTypes';
import { useDocuments } from './useDocuments';
import { useUndoKey } from './useUndoKey';
import { useView } from './useView';

const ImportNew = lazy(async () => ({
  default: (await import('../collections/ImportNew')).ImportNew,
}));
const DocumentPanel = lazy(async () => ({
  default: (await import('./DocumentPanel')).DocumentPanel,
}));
const PlaceMap = lazy(() => import('./PlaceMap'));

const route = getRouteApi('/collections/$collection');

/** The documents of a collection. All that it shows is in the URL. */
export function Documents({ collection }: { collection: string }) {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const go = (change: Partial<typeof search>, replace = false) =>
    navigate({ search: (before) => clean({ ...before, ...change }), replace });

  const described = useQuery(collectionQuery(collection));
  const indexes = useQuery(stats(collection)).data?.indexes ?? [];
  const { view, infos, condition, like, isReady, ...wanted } = useView(collection, search);
  const { filter } = condition;
  const found = useDocuments(collection, view, isReady);
  // What a user sees is for reading: changes would be made by the admin.
  const mayEdit = useEditable('documents') && search.as === undefined;
  const editable = mayEdit && !search.at;
  const [widths, setWidths] = useWidths(collection);
  const { documents } = found;
  const [cell, setCell] = useState<CellPlace | null>(null);
  const cells = useCellEdit(collection, titleSchema(described.data), found.wrote);
  // Marks belong to what matched when they were made.
  const scope = `${filter} ${search.at ?? ''}`;
  const [marked, setMarked] = useState({ scope, marks: NO_MARKS });
  const marks = marked.scope === scope ? marked.marks : NO_MARKS;
  const mark = (to: Marks) => setMarked({ scope, marks: to });
  const [asked, setAsked] = useState<Asked>(null);
  const table = useRef<HTMLDivElement>(null);
  const named = useNamedFields(collection);
  const types = useColumnTypes(collection, infos, named);
  const columns = columnsOf(documents, view.select, widths, types);
  useUndoKey(editable);
  const fields = useMemo(() => fieldsOf(documents), [documents]);
  const error = wanted.error ?? found.error;
  const opened = documents.find(({ id }) => id === search.doc);
  const target = cell ? named.get(cell.path) : undefined;
  const places = placeFields(indexes);
  const mapped = places.find((path) => path === search.map);
  // Documents of the past are compared with vectors of today.
  const vectors = search.at ? [] : vectorFields(indexes);
  const findSimilar = (id: string, vector: string) =>
    go({
      similar: id,
      vector,
      text: undefined,
      order: undefined,
      map: undefined,
      doc: undefined,
      panel: undefined,
    });

  return (
    <div className={classes.page}>
      <Stack gap="xs" className={classes.main}>
        <Group justify="space-between" gap="xs">
          <Group gap="sm">
            <Text size="sm" c="dimmed">
              {found.count !== undefined &&
                `${found.isEstimate ? 'about ' : ''}${plural(found.count, 'document')}`}
            </Text>
            <Live live={found.live} past={search.at !== undefined} />
            {found.isFetching && <Loader size="xs" role="status" aria-label="Loading" />}
          </Group>
          <Group gap={6}>
            {found.waiting > 0 && (
              <Button size="xs" variant="light" onClick={found.reload}>
                {count(found.waiting)} new (refresh)
              </Button>
            )}
            <TimeMenu
              at={search.at}
              retentionSeconds={described.data?.history.retention_seconds}
              onChange={(at) => go({ at })}
            />
            {places.map((path) => (
              <Button
                key={path}
                size="xs"
                variant={path === mapped ? 'light' : 'default'}
                leftSection={<IconMap size={14} />}
                aria-pressed={path === mapped}
                onClick={() => go({ map: path === mapped ? undefined : path })}
              >
                {places.length > 1 ? `Map of ${path}` : 'Map'}
              </Button>
            ))}
            <ColumnMenu
              fields={fields}
              shown={columns.map(({ path }) => path)}
              onChange={(to) => go({ columns: to && columnsText(to) }, true)}
            />
            <OrderMenu
              fields={infos ?? []}
              order={search.order}
              onChange={(order) => go({ order })}
            />
            {isReady && <CodeMenu call={queryCall(collection, { ...body(view), limit: 100 })} />}
            <BulkMenu
              collection={collection}
              filter={filter}
              isReady={isReady}
              order={search.order}
              fields={infos ?? []}
              editable={editable}
            />
            {editable && (
              <NewDocument
                collection={collection}
                like={documents.find((one) => !one._shortened)}
                onInserted={(doc) => go({ doc })}
              />
            )}
          </Group>
        </Group>
        <FilterBar
          filter={search.filter ?? ''}
          text={search.text ?? ''}
          fields={infos ?? []}
          onChange={(change, typing) => go({ whole: undefined, ...change }, typing)}
        />
        {search.as !== undefined && (
          <SeenBy as={search.as} policy={condition.policy} onEnd={() => go({ as: undefined })} />
        )}
        {search.similar !== undefined && (
          <SimilarTo
            title={like ? documentTitle(like, titleSchema(described.data)) : search.similar}
            onEnd={() => go({ similar: undefined, vector: undefined })}
          />
        )}
        <SearchNotice
          collection={collection}
          search={condition.search}
          onWhole={() => go({ whole: 'yes' })}
        />
        <MarkBar
          collection={collection}
          marks={marks}
          matched={found.count}
          filter={filter}
          order={search.order}
          fields={infos ?? []}
          editable={editable && isReady}
          asked={asked}
          onAsk={setAsked}
          onMark={mark}
          onWritten={() => {
            table.current?.focus({ preventScroll: true });
            void found.reload();
          }}
        />
        {editable && (
          <UnsavedCells drafts={cells.drafts} onSave={cells.resume} onDiscard={cells.discard} />
        )}
        {error && <Failure error={error} />}
        {condition.policy === false ? null : mapped !== undefined ? (
          <Suspense fallback={<Loader size="sm" />}>
            <PlaceMap
              key={mapped}
              collection={collection}
              path={mapped}
              view={view}
              isReady={isReady}
              filter={search.filter ?? ''}
              open={search.doc}
              onOpen={(doc) => go({ doc })}
              onFilter={(to) => go({ filter: to || undefined, order: undefined })}
            />
          </Suspense>
        ) : isReady && found.isSuccess && !found.isPlaceholderData && documents.length === 0 ? (
          <Nothing
            isFiltered={filter !== ''}
            text={search.text}
            action={
              mayEdit &&
              filter === '' && (
                <Suspense>
                  <ImportNew collection={collection} />
                </Suspense>
              )
            }
          />
        ) : (
          <DocumentTable
            scroll={table}
            documents={documents}
            columns={columns}
            named={named}
            count={found.count}
            order={search.order}
            open={search.doc}
            changed={found.changed}
            marks={marks}
            hasMore={found.hasNextPage}
            loading={found.isFetchingNextPage}
            editable={editable}
            onEnd={found.fetchNextPage}
            onOpen={({ id }) => go({ doc: id })}
            onOrder={(order) => go({ order })}
            onWidth={(path, width) => setWidths((before) => ({ ...before, [path]: width }))}
            onMark={mark}
            onDelete={() => setAsked('delete')}
            onMenu={setCell}
            onEdit={cells.edit}
            onType={cells.keep}
          />
        )}
      </Stack>
      <CellMenu
        place={cell}
        target={target && targetOf(target)}
        vectors={vectors}
        onClose={() => setCell(null)}
        onFilter={(path, operator, value) => {
          const now = readFilter(search.filter ?? '');
          const narrower = narrowed(typeof now === 'string' ? {} : now, path, operator, value);
          go({ filter: textOf(narrower) });
        }}
        onSimilar={findSimilar}
        onFollow={(to, id) =>
          to === USERS
            ? navigate({ to: '/users', search: { user: id } })
            : navigate({
                to: '/collections/$collection',
                params: { collection: to },
                search: { doc: id },
              })
        }
      />
      {search.doc !== undefined && (
        <div className={classes.panel}>
          <Suspense fallback={<Loader size="sm" m="sm" />}>
            <DocumentPanel
              collection={collection}
              id={search.doc}
              asOf={view.as_of}
              seen={opened?._revision}
              tab={search.panel}
              editable={mayEdit}
              vectors={vectors}
              onSimilar={findSimilar}
              onTab={(panel) => go({ panel }, true)}
              onClose={() => go({ doc: undefined, panel: undefined })}
            />
          </Suspense>
        </div>
      )}
    </div>
  );
}

/** Parameters without a value are not part of the URL. */
function clean<T extends object>(search: T): T {
  return Object.fromEntries(Object.entries(search).filter(([, value]) => value !== undefined)) as T;
}
