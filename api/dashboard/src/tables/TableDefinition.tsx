import { Loader } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useEditable } from '../frame/settings';
import { definitions } from '../sql/sql';
import { Failure } from '../ui/Failure';
import { findTable } from './relations';
import { TableColumns } from './TableColumns';
import { TableForeignKeys } from './TableForeignKeys';
import { TableIndexes } from './TableIndexes';
import { TablePolicies } from './TablePolicies';
import { TableRealtime } from './TableRealtime';
import { TableSettings } from './TableSettings';

/** The part of a tab that SQL defines. */
export function TableDefinition({ collection, tab }: { collection: string; tab: string }) {
  const { data, error } = useQuery(definitions);
  const editable = useEditable('sql');
  const table = findTable(data, collection);
  if (!table) return error ? <Failure error={error} /> : <Loader size="sm" />;
  const common = { table, editable: editable && !table.outline?.is_materialized_view };
  if (tab === 'fields') return <TableColumns {...common} />;
  if (tab === 'settings')
    return (
      <>
        {common.editable && <TableRealtime table={table} />}
        {editable && <TableSettings table={table} />}
      </>
    );
  if (!table.outline) return <Failure error="This node cannot describe the table’s definition." />;
  if (tab === 'indexes') return <TableIndexes table={table} editable={editable} />;
  return tab === 'policies' ? <TablePolicies {...common} /> : <TableForeignKeys {...common} />;
}
