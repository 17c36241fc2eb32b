import { Button, Group, SegmentedControl, Stack, Text } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { useDraft } from '../api/drafts';
import { type Json, parse, stringify } from '../api/json';
import type { Collection } from '../api/queries';
import { step, write } from '../api/request';
import { list } from '../documents/store';
import { DraftNotice } from '../ui/DraftNotice';
import { Failure } from '../ui/Failure';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { done } from '../ui/notify';
import { SchemaFindings } from './Offenders';
import { propose } from './propose';

/** What documents must look like, and what becomes of those that do not. */
export function Schema({ collection, editable }: { collection: Collection; editable: boolean }) {
  const client = useQueryClient();
  const stored = collection.schema ? stringify(collection.schema as Json, 2) : '';
  const typed = useDraft<string | null>(`collection/${collection.name}/schema`, null);
  const { value: draft, change: setDraft } = typed;
  const [mode, setMode] = useState<string | null>(null);
  const [error, setError] = useState<unknown>(null);
  const validation = mode ?? collection.validation ?? 'warn';
  const path = `/admin/collections/${step(collection.name)}`;

  async function save() {
    setError(null);
    const text = (draft ?? stored).trim();
    try {
      await write('PATCH', path, text ? { schema: parse(text), validation } : { schema: null });
      done(text ? 'Schema saved. Validating existing documents.' : 'Schema removed');
      typed.settle(draft);
      setMode(null);
      await client.invalidateQueries({ queryKey: ['collections', collection.name] });
    } catch (failure) {
      setError(failure);
    }
  }

  async function suggest() {
    setError(null);
    try {
      const page = await list(collection.name, {}, null);
      setDraft(propose(page.items));
      setMode('warn');
    } catch (failure) {
      setError(failure);
    }
  }

  return (
    <Stack>
      <SchemaFindings collection={collection} />
      <DraftNotice draft={typed} />
      <JsonEditor
        label="JSON Schema"
        value={draft ?? stored}
        readOnly={!editable}
        onChange={(text) => (draft !== null || text !== stored) && setDraft(text)}
      />
      {editable && (
        <Group>
          <SegmentedControl
            size="xs"
            value={validation}
            onChange={setMode}
            data={[
              { value: 'warn', label: 'Warn: accept invalid documents' },
              { value: 'strict', label: 'Strict: reject invalid documents' },
              { value: 'off', label: 'Off' },
            ]}
          />
          <Button size="xs" onClick={save} disabled={draft === null && mode === null}>
            Save
          </Button>
          <Button size="xs" variant="default" onClick={suggest}>
            Infer from documents
          </Button>
        </Group>
      )}
      {!stored && draft === null && (
        <Text size="sm" c="dimmed">
          Without a schema, any JSON object is accepted.
        </Text>
      )}
      {error !== null && <Failure error={error} title="Could not save" />}
    </Stack>
  );
}
