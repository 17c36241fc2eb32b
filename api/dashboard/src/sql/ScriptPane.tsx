import type { EditorView } from '@codemirror/view';
import { Button, Group, Kbd, Stack, Text, Title } from '@mantine/core';
import { IconDeviceFloppy, IconPlayerPlay, IconRoute, IconUser } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { useEffect, useMemo, useState } from 'react';
import { useDraft } from '../api/drafts';
import { useEditable } from '../frame/settings';
import { DraftNotice } from '../ui/DraftNotice';
import { duration, plural } from '../ui/format';
import { done } from '../ui/notify';
import { ConfirmWrite } from './ConfirmWrite';
import { buildCompletions } from './language';
import { markError, ScriptError, ScriptOutput } from './Outcome';
import { describeUser, RunAsUser } from './RunAsUser';
import { SaveScript } from './SaveScript';
import { ScriptInput } from './ScriptInput';
import { savedScripts, saveScript } from './saved';
import { definitions } from './sql';
import type { OpenScript } from './useOpenScript';
import { useScriptRun } from './useScriptRun';
import { useTables } from './useTables';

const EXPLAIN = 'explain analyze\n';

/** One script: its text, its controls and the outcome of its last run. */
export function ScriptPane(props: {
  script: OpenScript;
  /** The text of the user picker, if scripts run as a user. */
  user: string | undefined;
  onUser: (to: string | undefined) => void;
}) {
  const { script, user, onUser } = props;
  const client = useQueryClient();
  const navigate = useNavigate();
  const canWrite = useEditable('sql');
  // The editor reports all line breaks as `\n`, which must not count as an edit.
  const original = script.sql.replaceAll(/\r\n?/g, '\n');
  const draft = useDraft(script.id, original);
  const { value: text, discard } = draft;
  // A draft that equals the stored script would later hide other admins' changes to it.
  useEffect(() => {
    if (text === original) discard();
  }, [text, original, discard]);
  const [view, setView] = useState<EditorView>();
  const [hasSelection, setHasSelection] = useState(false);
  const [isSaving, setSaving] = useState(false);
  const { outcome, pending, isRunning, run, confirm, cancel } = useScriptRun(canWrite);
  const tables = useTables(text);
  const functions = useQuery(definitions).data?.functions;
  const completions = useMemo(() => buildCompletions(tables, functions ?? []), [tables, functions]);
  const mark = useMemo(() => markError(outcome), [outcome]);
  const isEmpty = text.trim() === '';

  function runSelection(isExplained = false) {
    if (!view) return;
    const { doc, selection } = view.state;
    const { from, to } = selection.main.empty ? { from: 0, to: doc.length } : selection.main;
    const sql = doc.sliceString(from, to);
    if (sql.trim() === '') return;
    const prefix = isExplained && !/^\s*explain\b/i.test(sql) ? EXPLAIN : '';
    const asUser = user === undefined ? undefined : user.trim() || 'anon';
    void run({ text: doc.toString(), from: from - prefix.length, sql: prefix + sql, asUser });
  }

  function locateError() {
    if (mark) view?.dispatch({ selection: { anchor: mark.from }, scrollIntoView: true });
    view?.focus();
  }

  async function save(name: string) {
    await saveScript({ name, sql: text });
    await client.invalidateQueries({ queryKey: savedScripts.queryKey });
    discard();
    done(`Saved ${name}`);
    await navigate({ to: '/sql', search: { query: name } });
  }

  /** Returns the focus to the editor, which a dialog that is unmounted does not do. */
  const refocus = (action: () => unknown) => () => {
    action();
    setTimeout(() => view?.focus());
  };

  return (
    <Stack gap="xs" miw={0}>
      <Group justify="space-between" gap="xs">
        <Group gap="xs" wrap="nowrap" miw={0} flex="1 1 120px">
          <Title order={2} className="cut" title={script.title}>
            {script.title}
          </Title>
          {script.savedName !== undefined && text !== original && (
            <Text size="xs" c="dimmed">
              edited
            </Text>
          )}
        </Group>
        <Group gap={6}>
          {canWrite && (
            <Button
              size="xs"
              variant="default"
              leftSection={<IconDeviceFloppy size={14} />}
              disabled={isEmpty}
              onClick={() => setSaving(true)}
            >
              Save
            </Button>
          )}
          <Button
            size="xs"
            variant={user === undefined ? 'default' : 'light'}
            leftSection={<IconUser size={14} />}
            aria-pressed={user !== undefined}
            onClick={() => onUser(user === undefined ? '' : undefined)}
          >
            Run as user
          </Button>
          <Button
            size="xs"
            variant="default"
            leftSection={<IconRoute size={14} />}
            disabled={isEmpty || isRunning}
            onClick={() => runSelection(true)}
          >
            Explain
          </Button>
          <Button
            size="xs"
            leftSection={<IconPlayerPlay size={14} />}
            loading={isRunning}
            disabled={isEmpty}
            aria-keyshortcuts="Control+Enter Meta+Enter"
            onClick={() => runSelection()}
          >
            {hasSelection ? 'Run selection' : 'Run'}
          </Button>
        </Group>
      </Group>
      {user !== undefined && <RunAsUser value={user} onChange={onUser} />}
      <DraftNotice draft={draft} />
      <ScriptInput
        value={text}
        view={view}
        completions={completions}
        mark={mark}
        onView={(created) => {
          setView(created);
          setHasSelection(false);
        }}
        onChange={(to) => to !== text && draft.change(to)}
        onSelect={setHasSelection}
        onRun={() => runSelection()}
        onSave={() => setSaving(canWrite && !isEmpty)}
      />
      <Text size="xs" c="dimmed" role="status" component="div">
        {isRunning && 'Running…'}
        {!isRunning && outcome && 'response' in outcome && (
          <>
            Ran {plural(outcome.response.results.length, 'statement')} in{' '}
            {duration(outcome.elapsedMs)}
            {outcome.script.asUser && ` as ${describeUser(outcome.script.asUser)}`}
          </>
        )}
        {!isRunning && !outcome && (
          <>
            <Kbd size="xs">Ctrl</Kbd> <Kbd size="xs">Enter</Kbd> runs the script or the selection.{' '}
            {user === undefined &&
              (canWrite ? 'Writes ask for confirmation.' : 'Read-only mode is on.')}
          </>
        )}
      </Text>
      {outcome &&
        ('response' in outcome ? (
          <ScriptOutput key={outcome.startedAt} response={outcome.response} />
        ) : (
          <ScriptError
            error={outcome.error}
            mayHaveWritten={outcome.mayHaveWritten}
            isLocked={!canWrite}
            isAsUser={outcome.script.asUser !== undefined}
            mark={mark}
            onLocate={mark?.text === text ? locateError : undefined}
          />
        ))}
      {pending && (
        <ConfirmWrite pending={pending} onConfirm={refocus(confirm)} onCancel={refocus(cancel)} />
      )}
      {isSaving && (
        <SaveScript
          current={script.savedName}
          onSave={save}
          onClose={refocus(() => setSaving(false))}
        />
      )}
    </Stack>
  );
}
