/** The script that the URL names. URLs never contain SQL, so a link cannot supply statements. */
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useMemo } from 'react';
import { readVersions } from '../api/drafts';
import { time } from '../ui/format';
import { listHistory } from './history';
import { savedScripts } from './saved';
import { definitions, identifyFunction, identifyTrigger } from './sql';
import { qualifyName, toReplacement } from './text';
import { useTables } from './useTables';

const route = getRouteApi('/sql');

export interface OpenScript {
  /** Names its draft. Each script has its own, so opening one never overwrites another. */
  id: string;
  title: string;
  /** The text before any edits. */
  sql: string;
  savedName?: string;
}

/** A script that was deleted still opens if it has a draft. */
const openMissing = (script: Omit<OpenScript, 'sql'>, subject: string): OpenScript | Error =>
  readVersions(script.id).length > 0
    ? { ...script, sql: '' }
    : new Error(`${subject} does not exist. It may have been deleted.`);

/** Returns an error if the script does not exist, and nothing while it loads. */
export function useOpenScript(): OpenScript | Error | undefined {
  const search = route.useSearch();
  const saved = useQuery(savedScripts);
  const defined = useQuery(definitions);
  const tables = useTables('');
  // The script stays open when its entry leaves the history.
  const entry = useMemo(
    () => listHistory().find(({ at }) => String(at) === search.run),
    [search.run],
  );

  if (search.query !== undefined) {
    if (!saved.data) return saved.error ?? undefined;
    const found = saved.data.find(({ name }) => name === search.query);
    const script = {
      id: `sql/query/${search.query}`,
      title: search.query,
      savedName: search.query,
    };
    return found ? { ...script, sql: found.sql } : openMissing(script, 'This saved query');
  }
  if (search.run !== undefined) {
    const script = { id: `sql/run/${search.run}`, title: `Run of ${time(Number(search.run))}` };
    return entry ? { ...script, sql: entry.sql } : openMissing(script, 'This history entry');
  }
  const { table, function: functionId, trigger: triggerId } = search;
  if (!table && !functionId && !triggerId)
    return { id: 'sql/scratch', title: 'Scratchpad', sql: '' };
  const { data } = defined;
  if (!data) return defined.error ?? undefined;
  if (table) {
    const found = tables.find((it) => (it.collection ?? `${it.schema}.${it.name}`) === table);
    const name = found && qualifyName(found.schema, found.name);
    // The editor stays open when its script drops the table.
    return {
      id: `sql/table/${table}`,
      title: table,
      sql: name ? `select * from ${name} limit 100;\n` : '',
    };
  }
  const source = functionId
    ? data.functions.find((it) => identifyFunction(it) === functionId)?.source
    : data.triggers.find((it) => identifyTrigger(data, it) === triggerId)?.source;
  const title = functionId ?? triggerId ?? '';
  return { id: `sql/definition/${title}`, title, sql: source ? toReplacement(source) : '' };
}
