/** The scripts that this account ran, in the browser's storage. */
import { BrowserStore } from '../api/browserStore';

export interface HistoryEntry {
  /** When the script ran, in milliseconds since 1970. It also identifies the entry. */
  at: number;
  sql: string;
  failed: boolean;
}

const LIMITS = { entries_max: 100, chars_max: 500_000 };

const store = new BrowserStore<HistoryEntry>('sql-history', LIMITS, true);
const listeners = new Set<() => void>();

/** The entries, newest first. */
export const listHistory = (): HistoryEntry[] => store.list().map(({ value }) => value);

export function addToHistory(sql: string, failed: boolean): void {
  const at = Date.now();
  const [newest] = store.list();
  if (newest?.value.sql === sql) store.put(newest.name, { ...newest.value, failed });
  else store.put(String(at), { at, sql, failed });
  for (const listener of listeners) listener();
}

export function clearHistory(): void {
  for (const { name } of store.list()) store.remove(name);
  for (const listener of listeners) listener();
}

/** Calls `listener` when this tab or another one changes the history. */
export function watchHistory(listener: () => void): () => void {
  const stop = store.subscribe('', listener);
  listeners.add(listener);
  return () => {
    listeners.delete(listener);
    stop();
  };
}
