import { Table } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { stats } from '../api/queries';
import type { SqlDefinitions } from '../sql/sql';
import { bytes, count } from '../ui/format';
import { ListTable } from '../ui/ListTable';
import { PageLink } from '../ui/PageLink';
import { usePagedList } from '../ui/usePagedList';
import { formatName, listViews, type SqlTable, type SqlView } from './relations';
import { SecurityBadge } from './SecurityBadge';

/** The SQL tables and views. */
export function RelationList({ defined }: { defined: SqlDefinitions }) {
  const relations = [...defined.tables, ...listViews(defined)];
  const { shown, controls } = usePagedList(relations, 'Find a table or view', formatName);
  return (
    <>
      {controls}
      <ListTable headers={['Name', 'Security', 'Type', 'Policies', 'Columns', 'Rows', 'Size']}>
        {shown.map((relation) =>
          'collection' in relation ? (
            <TableRow key={relation.collection} table={relation} />
          ) : (
            <ViewRow key={formatName(relation)} view={relation} />
          ),
        )}
      </ListTable>
    </>
  );
}

function ViewRow({ view }: { view: SqlView }) {
  return (
    <Table.Tr>
      <Table.Td>
        <PageLink size="sm" to="/views" search={{ schema: view.schema, name: view.name }}>
          {formatName(view)}
        </PageLink>
      </Table.Td>
      <Table.Td>
        <SecurityBadge subject={view} />
      </Table.Td>
      <Table.Td>View</Table.Td>
      <Table.Td>–</Table.Td>
      <Table.Td>{view.columns.length}</Table.Td>
      <Table.Td>–</Table.Td>
      <Table.Td>–</Table.Td>
    </Table.Tr>
  );
}

function TableRow({ table }: { table: SqlTable }) {
  const { collection, outline } = table;
  const figures = useQuery(stats(collection)).data;
  return (
    <Table.Tr>
      <Table.Td>
        <PageLink size="sm" to="/collections/$collection" params={{ collection }}>
          {formatName(table)}
        </PageLink>
      </Table.Td>
      <Table.Td>
        <SecurityBadge subject={table} />
      </Table.Td>
      <Table.Td>{outline?.is_materialized_view ? 'Materialized view' : 'Table'}</Table.Td>
      <Table.Td>{outline?.policies.length ?? '–'}</Table.Td>
      <Table.Td>{table.columns.length}</Table.Td>
      <Table.Td>{figures ? count(figures.documents) : '–'}</Table.Td>
      <Table.Td>{bytes(figures?.bytes)}</Table.Td>
    </Table.Tr>
  );
}
