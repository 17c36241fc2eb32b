import {
  ActionIcon,
  Button,
  Group,
  Loader,
  NumberInput,
  SegmentedControl,
  Select,
  Stack,
  TagsInput,
} from '@mantine/core';
import { IconPlus, IconX } from '@tabler/icons-react';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useMemo } from 'react';
import { isObject, type JsonObject, stringify } from '../api/json';
import { collections } from '../api/queries';
import { exchange, step } from '../api/request';
import { FilterBar } from '../documents/FilterBar';
import type { FieldInfo } from '../documents/fieldInfo';
import { readFilter } from '../documents/filter';
import { OrderMenu } from '../documents/OrderMenu';
import { SearchNotice } from '../documents/SearchNotice';
import { type Document, PREVIEW } from '../documents/store';
import { useCondition } from '../documents/useCondition';
import { useFields } from '../documents/useFields';
import { ButtonLink } from '../ui/ButtonLink';
import { CodeMenu } from '../ui/CodeMenu';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { PageHeader } from '../ui/PageHeader';
import { queryCall } from '../ui/snippets';
import { Explain } from './Explain';
import { Recent } from './Recent';
import { Results } from './Results';
import { Saved } from './Saved';

const route = getRouteApi('/queries');
const FUNCTIONS = ['count', 'sum', 'avg', 'min', 'max'];
const LIMIT = 100;

interface Figure {
  name: string;
  call: string;
  field: string;
}

/** `{"people":{"sum":"population"}}` as rows, and back. */
function figuresOf(text: string | undefined): Figure[] {
  const read = readFilter(text ?? '');
  if (typeof read === 'string') return [];
  return Object.entries(read).flatMap(([name, figure]) =>
    Object.entries(isObject(figure) ? figure : {}).map(([call, field]) => ({
      name,
      call,
      field: String(field),
    })),
  );
}

/** What groups can be sorted by: their fields and figures. */
const groupFields = (groups: string[], figures: Figure[], fields: FieldInfo[]): FieldInfo[] => [
  ...groups.map(
    (group): FieldInfo =>
      fields.find(({ path }) => path === group) ?? {
        path: group,
        kind: 'any',
        isList: false,
        values: [],
      },
  ),
  ...figures.map(
    ({ name }): FieldInfo => ({ path: name, kind: 'number', isList: false, values: [] }),
  ),
];

const aggregatesOf = (figures: Figure[]): JsonObject =>
  Object.fromEntries(figures.map(({ name, call, field }) => [name, { [call]: field }]));

/** Filters, groups and their figures, as a table or a chart. All of it is in the URL. */
export function QueriesPage() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const go = (change: Partial<typeof search>, replace = false) =>
    navigate({
      replace,
      search: (before) =>
        Object.fromEntries(Object.entries({ ...before, ...change }).filter(([, value]) => value)),
    });
  const { data: all } = useQuery(collections);
  const collection = search.collection ?? all?.[0]?.name;
  const figures = figuresOf(search.figures);
  const groups = search.group?.split(',') ?? [];
  const grouped = groups.length > 0 || figures.length > 0;

  const known = useFields(collection);
  const infos = known ?? [];
  const fields = infos.map(({ path }) => path);
  const { filter, text } = search;
  const wanted = { filter, text, whole: search.whole !== undefined };
  const condition = useCondition(collection ?? '', wanted, known);

  const query = useMemo((): JsonObject => {
    const aggregates = search.figures ? readFilter(search.figures) : undefined;
    return {
      ...(condition.filter ? { filter: readFilter(condition.filter) } : {}),
      ...(search.group ? { group_by: search.group.split(',') } : {}),
      ...(aggregates ? { aggregates } : {}),
      ...(search.order ? { order: search.order } : {}),
      limit: Number(search.limit ?? LIMIT),
    };
  }, [search, condition.filter]);

  const result = useQuery({
    queryKey: ['query', collection, stringify(query)],
    queryFn: ({ signal }) =>
      exchange<{ items: Document[] }>(
        'POST',
        `/api/${step(collection ?? '')}/query`,
        query,
        PREVIEW,
        signal,
      ),
    enabled: collection !== undefined && condition.isReady,
    placeholderData: keepPreviousData,
  });
  if (all && !collection)
    return (
      <Stack maw={1200}>
        <PageHeader title="Query builder" />
        <Empty
          title="No collections yet"
          action={<ButtonLink to="/collections">Go to collections</ButtonLink>}
        >
          Create a collection, then filter, group and chart its documents here.
        </Empty>
      </Stack>
    );
  const setFigures = (to: Figure[]) =>
    go({ figures: to.length > 0 ? stringify(aggregatesOf(to)) : undefined });

  return (
    <Stack maw={1200}>
      <PageHeader
        title="Query builder"
        description="Filter, group and chart documents without writing a query."
        meta={result.isFetching && <Loader size="xs" role="status" aria-label="Loading" />}
      >
        <Saved />
        <Recent />
        {collection && <CodeMenu call={queryCall(collection, query)} />}
      </PageHeader>
      <Stack className="card" p="sm" gap="sm">
        <Group align="flex-end" gap="sm">
          <Select
            size="xs"
            label="Collection"
            data={all?.map(({ name }) => name) ?? []}
            value={collection ?? null}
            allowDeselect={false}
            searchable
            onChange={(to) =>
              go({
                collection: to ?? undefined,
                filter: undefined,
                text: undefined,
                whole: undefined,
                group: undefined,
                figures: undefined,
                order: undefined,
              })
            }
          />
          <TagsInput
            size="xs"
            label="Group by"
            placeholder={groups.length === 0 ? 'Select a field' : ''}
            data={fields}
            value={groups}
            miw={200}
            onChange={(to) => go({ group: to.join(',') || undefined })}
          />
          <NumberInput
            size="xs"
            w={90}
            label="Rows"
            min={1}
            max={1000}
            value={Number(search.limit ?? LIMIT)}
            onChange={(to) => go({ limit: to ? String(to) : undefined })}
          />
          <OrderMenu
            fields={grouped ? groupFields(groups, figures, infos) : infos}
            order={search.order}
            onChange={(order) => go({ order })}
          />
        </Group>
        <FilterBar
          key={collection}
          filter={search.filter ?? ''}
          text={search.text ?? ''}
          fields={infos}
          onChange={(change, typing) => go(change, typing)}
        />
        {collection && (
          <SearchNotice
            collection={collection}
            search={condition.search}
            onWhole={() => go({ whole: 'yes' })}
          />
        )}
        <Figures figures={figures} fields={fields} onChange={setFigures} />
      </Stack>
      {(condition.error ?? result.error) && <Failure error={condition.error ?? result.error} />}
      {grouped && (
        <SegmentedControl
          size="xs"
          w={160}
          value={search.as ?? 'table'}
          onChange={(as) => go({ as: as === 'chart' ? as : undefined })}
          data={[
            { value: 'table', label: 'Table' },
            { value: 'chart', label: 'Chart' },
          ]}
        />
      )}
      {result.data && (
        <Results
          collection={collection}
          rows={result.data.items}
          chart={grouped && search.as === 'chart'}
          groups={groups}
          figures={figures.map(({ name }) => name)}
          order={search.order}
          onOrder={(order) => go({ order })}
        />
      )}
      {collection && condition.isReady && <Explain collection={collection} query={query} />}
    </Stack>
  );
}

function Figures(props: {
  figures: Figure[];
  fields: string[];
  onChange: (figures: Figure[]) => void;
}) {
  const { figures, fields, onChange } = props;
  const put = (index: number, change: Partial<Figure>) => {
    const { call, field } = { ...(figures[index] as Figure), ...change };
    const column = call === 'count' ? '*' : field === '*' ? 'id' : field;
    onChange(figures.with(index, { name: named(call, column, figures), call, field: column }));
  };
  return (
    <Group gap="xs">
      {figures.map((figure, index) => (
        <Group key={figure.name} gap={4} wrap="nowrap">
          <Select
            size="xs"
            w={90}
            aria-label="Aggregate function"
            data={FUNCTIONS}
            value={figure.call}
            allowDeselect={false}
            onChange={(call) => put(index, { call: call ?? 'count' })}
          />
          {figure.call !== 'count' && (
            <Select
              size="xs"
              w={150}
              aria-label="Field to aggregate"
              data={fields}
              value={figure.field}
              searchable
              allowDeselect={false}
              onChange={(field) => put(index, { field: field ?? 'id' })}
            />
          )}
          <ActionIcon
            size="sm"
            variant="subtle"
            color="gray"
            aria-label={`Remove ${figure.name}`}
            onClick={() => onChange(figures.toSpliced(index, 1))}
          >
            <IconX size={14} />
          </ActionIcon>
        </Group>
      ))}
      <Button
        size="compact-xs"
        variant="subtle"
        leftSection={<IconPlus size={12} />}
        onClick={() =>
          onChange([...figures, { name: named('count', '*', figures), call: 'count', field: '*' }])
        }
      >
        {' '}
        Aggregate
      </Button>
    </Group>
  );
}

/** A name for a figure that no other has. */
function named(call: string, field: string, others: Figure[]): string {
  const base = field === '*' ? call : `${call}_${field.replaceAll(/\W/g, '_')}`;
  let name = base;
  for (let n = 2; others.some((other) => other.name === name); n += 1) name = `${base}_${n}`;
  return name;
}
