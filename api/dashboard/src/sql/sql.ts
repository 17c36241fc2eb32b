/** The SQL routes of the admin API. */
import { queryOptions } from '@tanstack/react-query';
import type { Json } from '../api/json';
import { ApiError, exchange, patiently, read, type Schemas, step, write } from '../api/request';

export type SqlDefinitions = Schemas['SqlDefinitionList'];
export type SqlFunction = Schemas['SqlFunctionDescription'];
export type SqlTrigger = Schemas['SqlTriggerDescription'];
export type SqlNotice = Schemas['SqlScriptNotice'];
export type StatementResult = Omit<Schemas['SqlStatementResult'], 'rows'> & { rows: Json[][] };

export interface ScriptResults {
  results: StatementResult[];
  notices: SqlNotice[];
}

const PATH = '/admin/sql';
const FAILURES_PATH = `${PATH}/failures`;
/** The SQLSTATE of a write in a read-only request. */
const READ_ONLY_VIOLATION = '25006';

export const definitions = queryOptions({
  queryKey: ['sql', 'definitions'],
  queryFn: ({ signal }) => read<SqlDefinitions>(`${PATH}/definitions`, signal),
});

export const failedRequests = queryOptions({
  queryKey: ['sql', 'failures'],
  queryFn: async ({ signal }) =>
    (await read<Schemas['FailedSqlRequests']>(FAILURES_PATH, signal)).items,
  refetchInterval: 5_000,
});

export const retryRequest = (id: string) => write('POST', `${FAILURES_PATH}/${step(id)}/resend`);

export const discardRequests = () => exchange('DELETE', FAILURES_PATH);

/** Runs a script that cannot write. See `isWriteRefusal` for one that can. */
export function runReadOnly(sql: string, asUser?: string) {
  const body = { sql, read_only: true, ...(asUser === undefined ? {} : { as_user: asUser }) };
  return patiently(() => exchange<ScriptResults>('POST', PATH, body));
}

/** Parses a script and plans its definitions without running it. */
export const runDry = (sql: string) =>
  patiently(() => exchange<ScriptResults>('POST', PATH, { sql, dry_run: true }));

/** Runs a script that can write. It is never retried, because scripts are not idempotent. */
export const runWriting = (sql: string) => exchange<ScriptResults>('POST', PATH, { sql });

export const isWriteRefusal = (error: unknown): boolean =>
  error instanceof ApiError && error.sql?.sqlstate === READ_ONLY_VIOLATION;

/** Identifies a function in URLs. Overloads differ in their argument types. */
export const identifyFunction = ({ schema, name, arguments: inputs }: SqlFunction): string =>
  `${schema}.${name}(${inputs.map(({ type }) => type).join(',')})`;

/** Identifies a trigger in URLs, by the collection that stores its table and by its name. */
export function identifyTrigger({ tables }: SqlDefinitions, trigger: SqlTrigger): string {
  const { schema, table, name } = trigger;
  const found = tables.find((other) => other.schema === schema && other.name === table);
  return `${found?.collection ?? (schema === 'public' ? table : `${schema}.${table}`)}/${name}`;
}
