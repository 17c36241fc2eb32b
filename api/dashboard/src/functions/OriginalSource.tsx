import { Code, Select, Stack, Text } from '@mantine/core';
import { useState } from 'react';
import { ScriptEditor } from '../ui/LazyScriptEditor';
import type { SourceFile } from './sourceFiles';

/** The files that a function was bundled from. They are read-only: the cluster cannot bundle. */
export function OriginalSource({ files }: { files: SourceFile[] }) {
  const [chosen, setChosen] = useState<string | null>(null);
  const file = files.find(({ path }) => path === chosen) ?? files[0];
  if (!file) return null;
  return (
    <Stack gap="xs">
      <Select
        size="xs"
        maw={360}
        label="File"
        data={[...new Set(files.map(({ path }) => path))]}
        value={file.path}
        allowDeselect={false}
        onChange={setChosen}
      />
      <ScriptEditor label="Source" value={file.text} readOnly />
      <Text size="sm" c="dimmed">
        This function was bundled with its imports. To change it, edit the files in your project and
        run <Code>aerodb function deploy</Code>.
      </Text>
    </Stack>
  );
}
