/** Runs a script: read-only first, and with writes only after a dry run and a confirmation. */
import { useQueryClient } from '@tanstack/react-query';
import { useRef, useState } from 'react';
import { addToHistory } from './history';
import { isWriteRefusal, runDry, runReadOnly, runWriting, type ScriptResults } from './sql';

/** What to run: the editor's text, or a selection of it. */
export interface ScriptSelection {
  /** The editor's whole text. */
  text: string;
  /** The offset of `sql` in `text`. Words that the editor prepends lie before the selection. */
  from: number;
  sql: string;
  /** The user whose rights apply, or `anon`. Such a script cannot write. */
  asUser: string | undefined;
}

export type RunOutcome = {
  script: ScriptSelection;
  /** Distinguishes runs of the same script. */
  startedAt: number;
} & ({ response: ScriptResults; elapsedMs: number } | { error: unknown; mayHaveWritten: boolean });

export interface PendingWrite {
  script: ScriptSelection;
  /** The response to the dry run. */
  plan: ScriptResults;
}

/** The cached data that a write can outdate. */
const AFFECTED_QUERIES = ['sql', 'collections', 'policies'];

export function useScriptRun(canWrite: boolean) {
  const client = useQueryClient();
  const [outcome, setOutcome] = useState<RunOutcome>();
  const [pending, setPending] = useState<PendingWrite>();
  const [isRunning, setRunning] = useState(false);
  // A repeated key press can arrive before the state above has changed.
  const isBusy = useRef(false);

  /** `send` returns nothing if the script waits for a confirmation. */
  async function execute(
    script: ScriptSelection,
    mayHaveWritten: boolean,
    send: () => Promise<ScriptResults | undefined>,
  ) {
    if (isBusy.current) return;
    isBusy.current = true;
    setRunning(true);
    const startedAt = performance.now();
    try {
      const response = await send();
      if (!response) return;
      setOutcome({ script, startedAt, response, elapsedMs: performance.now() - startedAt });
      addToHistory(script.sql, false);
    } catch (error) {
      setOutcome({ script, startedAt, error, mayHaveWritten });
      addToHistory(script.sql, true);
    } finally {
      isBusy.current = false;
      setRunning(false);
    }
  }

  const run = (script: ScriptSelection) =>
    execute(script, false, async () => {
      try {
        return await runReadOnly(script.sql, script.asUser);
      } catch (error) {
        if (!canWrite || script.asUser !== undefined || !isWriteRefusal(error)) throw error;
        setPending({ script, plan: await runDry(script.sql) });
        return undefined;
      }
    });

  async function confirm() {
    if (!pending) return;
    setPending(undefined);
    await execute(pending.script, true, () => runWriting(pending.script.sql));
    // A script that failed may have committed its first transactions.
    for (const key of AFFECTED_QUERIES) void client.invalidateQueries({ queryKey: [key] });
  }

  return { outcome, pending, isRunning, run, confirm, cancel: () => setPending(undefined) };
}
