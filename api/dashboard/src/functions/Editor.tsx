import { Button, FileButton, Group, Code as Inline, Stack, Text } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useMemo, useState } from 'react';
import { useDraft } from '../api/drafts';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { ScriptEditor } from '../ui/LazyScriptEditor';
import { done } from '../ui/notify';
import { deploy, type Fn, source } from './functions';
import { OriginalSource } from './OriginalSource';
import { readSourceFiles } from './sourceFiles';
import { TestCall } from './TestCall';

/** Code that is not deployed yet, and the version that it began with. */
interface CodeDraft {
  version: number;
  code: string;
}

/** The code of a function beside a test call. */
export function Editor({ fn, editable }: { fn: Fn; editable: boolean }) {
  const client = useQueryClient();
  const version = fn.versions.find((one) => one.version === fn.version);
  const { data: stored, error: unread } = useQuery({
    ...source(fn.name, version ?? { version: fn.version, kind: fn.kind, size: 0, deployed_at: '' }),
  });
  const draft = useDraft<CodeDraft | null>(`function/${fn.name}`, null);
  const code = draft.value?.code ?? null;
  const isChanged = code !== null && code !== stored;
  const files = useMemo(() => readSourceFiles(stored ?? ''), [stored]);
  // A draft from before the bundle was deployed stays visible until it is deployed or discarded.
  const showsFiles = files.length > 0 && !isChanged;
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>(null);

  async function send(code: string | File) {
    setBusy(true);
    setError(null);
    try {
      const made = await deploy(fn.name, code);
      if (typeof code === 'string')
        draft.settle(draft.value, (newer) => newer && { ...newer, version: made.version });
      done(`Version ${made.version} is active`);
      await client.invalidateQueries({ queryKey: ['functions'] });
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <Stack>
      {unread && <Failure error={unread} />}
      {stored === null && (
        <Text size="sm">
          This version is a WebAssembly component. Deploy a new version here or with{' '}
          <Inline>aerodb function deploy {fn.name}.wasm</Inline>
        </Text>
      )}
      {showsFiles && <OriginalSource files={files} />}
      {typeof stored === 'string' && !showsFiles && (
        <ScriptEditor
          label="Source"
          value={code ?? stored}
          readOnly={!editable}
          onChange={(text) =>
            (code !== null || text !== stored) &&
            draft.change({ version: draft.value?.version ?? fn.version, code: text })
          }
        />
      )}
      {isChanged && (
        <Text size="sm" role="status">
          Undeployed draft{draft.restoredAt && ` from ${time(draft.restoredAt)}`}. It is saved in
          this browser.
          {draft.value?.version !== fn.version &&
            ` It is based on version ${draft.value?.version}, but version ${fn.version} is now active.`}
        </Text>
      )}
      {editable && (
        <Group>
          {stored !== null && !showsFiles && (
            <Button
              size="xs"
              onClick={() => code !== null && send(code)}
              disabled={!isChanged}
              loading={busy}
            >
              Deploy
            </Button>
          )}
          {isChanged && (
            <Button size="xs" variant="default" onClick={draft.discard}>
              Discard
            </Button>
          )}
          <FileButton accept=".js,.wasm" onChange={(file) => file && send(file)}>
            {(props) => (
              <Button size="xs" variant="default" loading={busy} {...props}>
                Upload a file
              </Button>
            )}
          </FileButton>
        </Group>
      )}
      {error !== null && <Failure error={error} title="Deployment failed" />}
      {stored !== undefined && <TestCall fn={fn} source={files[0]?.text ?? stored ?? ''} />}
    </Stack>
  );
}
