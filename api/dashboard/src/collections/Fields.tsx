import { Alert, Button, Group, Select, Stack, Text } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { useDraft } from '../api/drafts';
import { type Json, type JsonObject, parse } from '../api/json';
import type { Collection, Index, Stats } from '../api/queries';
import { list } from '../documents/store';
import type { FieldDefinition } from '../fields/definition';
import { FieldList } from '../fields/FieldList';
import { problemOf } from '../fields/problems';
import { fieldsOf } from '../fields/read';
import { changeCollection } from '../fields/save';
import { TitleSelect } from '../fields/TitleSelect';
import { TITLE_FIELD } from '../fields/titles';
import { collectionEdit } from '../fields/write';
import { Failure } from '../ui/Failure';
import { done } from '../ui/notify';
import { SchemaFindings } from './Offenders';
import { propose } from './propose';

type Validation = NonNullable<Collection['validation']>;

const VALIDATIONS: { value: Validation; label: string }[] = [
  { value: 'strict', label: 'Reject' },
  { value: 'warn', label: 'Accept with a warning' },
  { value: 'off', label: 'Accept' },
];

interface Draft {
  /** The rules that the edit began with. */
  base: string;
  fields: FieldDefinition[];
  title: string | undefined;
  validation: Validation;
}

/** The fields of a collection, changed by clicking. */
export function Fields(props: {
  collection: Collection;
  stats: Stats | undefined;
  editable: boolean;
}) {
  const { collection, stats } = props;
  if (!stats) return null;
  return <FieldsForm {...props} stats={stats} key={collection.name} />;
}

function FieldsForm(props: { collection: Collection; stats: Stats; editable: boolean }) {
  const { collection, stats, editable } = props;
  const { name, schema, references, defaults } = collection;
  const client = useQueryClient();
  const draft = useDraft<Draft | null>(`collection/${name}/fields`, null);
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);
  const stored = fieldsOf(collection, stats.indexes);
  const base = JSON.stringify([schema, references?.map(({ field }) => field), defaults]);
  const present: Draft = {
    base,
    fields: stored,
    title: (schema as JsonObject | undefined)?.[TITLE_FIELD] as string | undefined,
    validation: collection.validation ?? 'strict',
  };
  const value = editable && draft.value ? draft.value : present;
  const fields = value.fields.filter((field) => field.name !== '');
  const isWrong = fields.some((field) => problemOf(field, fields));
  const isStale = value.base !== base;

  function change(to: Partial<Draft>) {
    setError(null);
    draft.change({ ...value, ...to });
  }

  function discard() {
    setError(null);
    draft.discard();
  }

  async function submit() {
    setError(null);
    setBusy(true);
    const edit = collectionEdit(collection, stats.indexes, fields, value.title);
    const isOther = value.validation !== present.validation;
    // A mode is set with its schema.
    const mode: JsonObject = isOther
      ? { validation: value.validation, schema: edit.settings.schema ?? (schema as Json) ?? null }
      : {};
    try {
      await changeCollection(name, edit, fields, mode);
      draft.settle(draft.value);
      done(`Saved the fields of ${name}`);
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
      await client.invalidateQueries({ queryKey: ['collections'] });
    }
  }

  async function takeFromDocuments() {
    setError(null);
    try {
      const { items } = await list(name, {}, null);
      const found = { schema: parse(propose(items)) } as unknown as Collection;
      change({ fields: fieldsOf(found) });
    } catch (failure) {
      setError(failure);
    }
  }

  return (
    <Stack maw={760}>
      <SchemaFindings collection={collection} />
      <NotUnique indexes={stats.indexes} />
      {isStale && (
        <Alert color="orange" title="The fields were changed in another session">
          Saving overwrites those changes. Discard your edits to see them.
        </Alert>
      )}
      {value.fields.length === 0 && (
        <Text size="sm" c="dimmed">
          No fields yet. Documents can contain any fields.
        </Text>
      )}
      <FieldList
        fields={value.fields}
        stored={stored}
        around={{
          collection: name,
          schema,
          hasDocuments: stats.documents > 0,
          editable,
          isGroup: false,
        }}
        onChange={(to) => change({ fields: to })}
      />
      <Group align="flex-end">
        <TitleSelect
          fields={fields}
          title={value.title}
          editable={editable}
          onChange={(title) => change({ title })}
        />
        {fields.length > 0 && (
          <Select
            size="xs"
            w={220}
            label="Invalid documents"
            data={VALIDATIONS}
            value={value.validation}
            readOnly={!editable}
            allowDeselect={false}
            onChange={(to) => to && change({ validation: to as Validation })}
          />
        )}
      </Group>
      {error !== null && <Failure error={error} title="Could not save" />}
      {editable && (
        <Group>
          <Button size="xs" onClick={submit} loading={busy} disabled={!draft.value || isWrong}>
            Save
          </Button>
          {draft.value && (
            <Button size="xs" variant="default" onClick={discard}>
              Discard
            </Button>
          )}
          {value.fields.length === 0 && stats.documents > 0 && (
            <Button size="xs" variant="default" onClick={takeFromDocuments}>
              Infer from documents
            </Button>
          )}
        </Group>
      )}
    </Stack>
  );
}

/** Fields that were to be unique and are not. */
function NotUnique({ indexes }: { indexes: Index[] }) {
  const failed = indexes.filter(({ unique, state }) => unique && state === 'failed');
  return failed.map(({ name, fields, failure }) => (
    <Alert
      key={name}
      color="orange"
      title={`Could not create a unique index on ${fields.map(({ path }) => path).join(', ')}`}
    >
      {failure}
    </Alert>
  ));
}
