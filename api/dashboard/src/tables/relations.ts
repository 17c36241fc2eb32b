/** SQL tables and views, in the form that their pages share. */
import { useQuery } from '@tanstack/react-query';
import type { Schemas } from '../api/request';
import { definitions, type SqlDefinitions } from '../sql/sql';

export type SqlTable = Schemas['SqlTableDescription'];
export type SqlView = Schemas['SqlViewDescription'];
export type SqlColumn = Schemas['SqlColumnDescription'];
export type SqlPolicy = Schemas['SqlPolicyDescription'];
export type SqlEnum = Schemas['SqlEnumDescription'];

export interface QualifiedName {
  schema: string;
  name: string;
}

/** A table or a view. */
export type Relation = QualifiedName &
  Pick<SqlTable, 'columns' | 'primary_key' | 'outline'> & { collection?: string };

/** Holds the queries of materialized views, which are listed as tables. */
const MATERIALIZED_SCHEMA = 'aerodb_materialized';

export const formatName = ({ schema, name }: QualifiedName): string =>
  schema === 'public' ? name : `${schema}.${name}`;

export const listViews = (defined: SqlDefinitions | undefined) =>
  defined?.views?.filter(({ schema }) => schema !== MATERIALIZED_SCHEMA) ?? [];

/** Lists look up each of their rows, and a cluster can have thousands of tables. */
const tablesByCollection = new WeakMap<SqlDefinitions, Map<string, SqlTable>>();

export function findTable(defined: SqlDefinitions | undefined, collection: string) {
  if (!defined) return undefined;
  const tables =
    tablesByCollection.get(defined) ?? new Map(defined.tables.map((it) => [it.collection, it]));
  tablesByCollection.set(defined, tables);
  return tables.get(collection);
}

/** The definitions, for pages that also work without them. */
export function useDefinitions(isWanted = true): SqlDefinitions | undefined {
  return useQuery({ ...definitions, enabled: isWanted }).data;
}

/** The foreign key that a column belongs to, preferably one of that column alone. */
export function findReference({ outline }: Relation, column: string) {
  const keys = outline?.references.filter(({ columns }) => columns.includes(column)) ?? [];
  const key = keys.find(({ columns }) => columns.length === 1) ?? keys[0];
  if (!key) return undefined;
  return {
    key,
    schema: key.referenced_schema,
    name: key.referenced_table,
    column: key.referenced_columns[key.columns.indexOf(column)] ?? 'id',
  };
}

const USERS: Relation = {
  schema: 'auth',
  name: 'users',
  primary_key: ['id'],
  columns: [
    { name: 'id', type: 'uuid', not_null: true, source: 'plain' },
    { name: 'email', type: 'text', not_null: false, source: 'plain' },
  ],
};

/** The tables that a foreign key can reference. */
export const listTargets = (defined: SqlDefinitions | undefined): Relation[] => [
  ...(defined?.tables.filter(({ outline }) => !outline?.is_materialized_view) ?? []),
  USERS,
];

export const findByName = <T extends QualifiedName>(all: T[], wanted: Partial<QualifiedName>) =>
  all.find(({ schema, name }) => schema === wanted.schema && name === wanted.name);
