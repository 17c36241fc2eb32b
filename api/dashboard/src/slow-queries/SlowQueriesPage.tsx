import { Badge, Button, Code, Stack, Table, Text } from '@mantine/core';
import { queryOptions, useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { read, type Schemas } from '../api/request';
import { createIndex } from '../collections/createIndex';
import { useEditable } from '../frame/settings';
import { type SchemaChangeRequest, useSchemaChange } from '../tables/SchemaChange';
import { ButtonLink } from '../ui/ButtonLink';
import { attempt } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { count, duration } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { DiskUse } from './DiskUse';

type SlowQuery = Schemas['SlowQuery'];

const KINDS: Record<SlowQuery['kind'], string> = {
  documents: 'API',
  rest: 'REST',
  sql: 'SQL',
  job: 'Job',
  function: 'Function',
  write: 'Write',
};
/** The share of a limit from which a query gets a warning. */
const LIMIT_WARNING_RATIO = 0.5;
const COLLAPSED_CHARACTERS_MAX = 200;

const slowQueries = queryOptions({
  queryKey: ['slow-queries'],
  // The most that the API returns: a query drops far down the list once it has its index.
  queryFn: ({ signal }) => read<Schemas['SlowQueryList']>('/admin/slow-queries?limit=500', signal),
  refetchInterval: 5_000,
});

/** Which queries cost most, which index would help, and what it has brought. */
export function SlowQueriesPage() {
  const { data, error } = useQuery(slowQueries);
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Query performance"
        description="Statements and requests by total time, and the indexes that would speed them up."
      />
      {error && <Failure error={error} />}
      {data?.items.length === 0 && (
        <Empty title="No slow queries" action={<ButtonLink to="/metrics">View metrics</ButtonLink>}>
          Queries that take 2 ms or longer on any node appear here.
        </Empty>
      )}
      {data && data.items.length > 0 && <Queries items={data.items} />}
      {data && data.unanswered.length > 0 && (
        <Text size="sm" className="warning">
          Node {data.unanswered.join(', ')} is not responding, so its queries are not shown.
        </Text>
      )}
      <DiskUse />
    </Stack>
  );
}

function Queries({ items }: { items: SlowQuery[] }) {
  const [dialog, propose] = useSchemaChange();
  return (
    <>
      <Table.ScrollContainer minWidth={1000} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th w="32%">Query</Table.Th>
              <Table.Th className="number">Total time</Table.Th>
              <Table.Th className="number">Calls</Table.Th>
              <Table.Th className="number">Mean</Table.Th>
              <Table.Th className="number">p99</Table.Th>
              <Table.Th ta="right">Rows read per call</Table.Th>
              <Table.Th ta="right">Returned per call</Table.Th>
              <Table.Th w="24%">Plan</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {items.map((query) => (
              <Row
                key={JSON.stringify([
                  query.kind,
                  query.statement,
                  query.collection,
                  query.filter,
                  query.order,
                  query.group_by,
                ])}
                query={query}
                onFix={propose}
              />
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {dialog}
    </>
  );
}

function Row({ query, onFix }: { query: SlowQuery; onFix: (fix: SchemaChangeRequest) => void }) {
  const {
    collection,
    filter,
    order,
    group_by,
    before,
    missing_index,
    statement,
    index_sql,
    limit,
  } = query;
  const editable = useEditable('sql');
  const faster = before && query.mean_ms > 0 ? Math.round(before.mean_ms / query.mean_ms) : 0;
  return (
    <Table.Tr>
      <Table.Td className="wrap">
        <Badge size="sm" variant="default" tt="none">
          {KINDS[query.kind] ?? 'API'}
        </Badge>{' '}
        {!statement && (
          <PageLink size="sm" to="/collections/$collection" params={{ collection }}>
            {collection}
          </PageLink>
        )}{' '}
        <QueryText text={statement ?? JSON.stringify(filter)} />
        {order && <Text size="xs">ordered by {order}</Text>}
        {group_by.length > 0 && <Text size="xs">grouped by {group_by.join(', ')}</Text>}
        {limit && limit.used >= limit.max * LIMIT_WARNING_RATIO && (
          <Text size="xs" className="warning">
            A call used {count((100 * limit.used) / limit.max)}% of its limit: {count(limit.used)}{' '}
            of {count(limit.max)} ({limit.name}).
          </Text>
        )}
      </Table.Td>
      <Table.Td className="number">{duration(query.total_ms)}</Table.Td>
      <Table.Td className="number">{count(query.calls)}</Table.Td>
      <Table.Td className="number">{duration(query.mean_ms)}</Table.Td>
      <Table.Td className="number">{duration(query.p99_ms)}</Table.Td>
      <Table.Td className="number">{count(query.examined / query.calls)}</Table.Td>
      <Table.Td className="number">{count(query.returned / query.calls)}</Table.Td>
      <Table.Td className="wrap">
        {query.plan === 'scan' ? 'full scan' : query.plan}
        {before && (
          <Text size="xs" c="dimmed">
            {faster >= 2 && `${count(faster)} times faster: `}
            {duration(before.mean_ms)} before
          </Text>
        )}
        {index_sql && (
          <Text size="xs">
            Suggested: <code>{index_sql}</code>
          </Text>
        )}
        {index_sql && editable && (
          <Button
            size="compact-xs"
            mt={4}
            onClick={() =>
              onFix({
                title: `Create index on ${collection}`,
                submit: 'Create index',
                sql: index_sql,
              })
            }
          >
            Create index
          </Button>
        )}
        {missing_index && !index_sql && (
          <CreateIndex collection={collection} fields={missing_index} />
        )}
      </Table.Td>
    </Table.Tr>
  );
}

function QueryText({ text }: { text: string }) {
  const [isExpanded, setExpanded] = useState(false);
  if (text.length <= COLLAPSED_CHARACTERS_MAX) return <Code>{text}</Code>;
  return (
    <>
      <Code>{isExpanded ? text : `${text.slice(0, COLLAPSED_CHARACTERS_MAX)}…`}</Code>{' '}
      <Button size="compact-xs" variant="default" onClick={() => setExpanded(!isExpanded)}>
        {isExpanded ? 'Show less' : 'Show all'}
      </Button>
    </>
  );
}

function CreateIndex({ collection, fields }: { collection: string; fields: string[] }) {
  const client = useQueryClient();
  const editable = useEditable('collections');
  // The next query of this kind is answered through it.
  const [isCreated, setIsCreated] = useState(false);
  const create = () =>
    attempt(
      async () => {
        await createIndex(collection, fields);
        setIsCreated(true);
        await client.invalidateQueries();
      },
      `Building an index on ${fields.join(', ')}. Later queries will show its effect.`,
      'Could not create the index',
    );
  if (isCreated) return <Text size="xs">Queries will use the new index once it is built.</Text>;
  return (
    <div>
      <Text size="xs">Missing index on {fields.join(', ')}.</Text>
      {editable && (
        <Button size="compact-xs" mt={4} onClick={create}>
          Create index
        </Button>
      )}
    </div>
  );
}
