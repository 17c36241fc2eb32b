import {
  ActionIcon,
  Button,
  Checkbox,
  Group,
  NumberInput,
  SegmentedControl,
  Select,
  Stack,
  Text,
  Title,
} from '@mantine/core';
import { IconX } from '@tabler/icons-react';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { type FormEvent, useState } from 'react';
import { useDraft } from '../api/drafts';
import { at, stringify } from '../api/json';
import { step, write } from '../api/request';
import { FieldSelect } from '../documents/FieldSelect';
import type { FieldInfo } from '../documents/fieldInfo';
import { list } from '../documents/store';
import { useFields } from '../documents/useFields';
import { DraftNotice } from '../ui/DraftNotice';
import { Failure } from '../ui/Failure';
import { done } from '../ui/notify';
import {
  DIMENSIONS_MAX,
  DISTANCES,
  fittingFields,
  INDEX_FIELDS_MAX,
  INDEX_KINDS,
  type IndexDraft,
  type IndexField,
  type IndexKind,
  indexBody,
  LANGUAGES,
  lengthOfVector,
  NEW_INDEX,
  WEIGHT_MAX,
} from './indexKinds';

/** The length of the vectors that documents have in a field; null if none has one. */
const vectorLength = (collection: string, path: string) =>
  queryOptions({
    queryKey: ['vector length', collection, path],
    queryFn: async ({ signal }) => {
      const view = { filter: stringify({ [path]: { $ne: null } }), select: [path] };
      const { items } = await list(collection, view, null, signal, 1);
      return lengthOfVector(items[0] && at(items[0], path)) ?? null;
    },
    // It can be typed as well.
    retry: false,
  });

const chosen = (path: string): IndexField => ({ path, descending: false, weight: 1 });

/** Creates an index of any kind by clicking. */
export function NewIndex(props: { collection: string; onCreated: () => Promise<void> }) {
  const { collection, onCreated } = props;
  const infos = useFields(collection) ?? [];
  const draft = useDraft<IndexDraft>(`collection/${collection}/index`, NEW_INDEX);
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);
  const { value } = draft;
  const { kind, fields } = value;
  const [first] = fields;
  const isOfOne = kind === 'place' || kind === 'vector';
  const found = useQuery({
    ...vectorLength(collection, first?.path ?? ''),
    enabled: kind === 'vector' && first !== undefined,
  });
  const dimensions = value.dimensions ?? found.data ?? null;
  const body = indexBody({ ...value, dimensions });
  const fitting = fittingFields(kind, infos);

  function change(to: Partial<IndexDraft>) {
    setError(null);
    draft.change({ ...value, ...to });
  }

  async function submit(event: FormEvent) {
    event.preventDefault();
    if (!body) return;
    setError(null);
    setBusy(true);
    try {
      await write('POST', `/admin/collections/${step(collection)}/indexes`, body);
      done(`Building the index ${body.name}`);
      draft.settle(value);
      await onCreated();
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <form onSubmit={submit}>
      <Stack className="card" p="sm" gap="sm" maw={560}>
        <Title order={2}>New index</Title>
        <DraftNotice draft={draft} />
        <SegmentedControl
          size="xs"
          aria-label="Index type"
          data={Object.entries(INDEX_KINDS).map(([value, { label }]) => ({ value, label }))}
          value={kind}
          onChange={(to) => change({ kind: to as IndexKind, fields: [], dimensions: null })}
        />
        <Text size="sm" c="dimmed">
          {INDEX_KINDS[kind].use}
        </Text>
        {isOfOne ? (
          <FieldSelect
            label="Field"
            maw={300}
            fields={fitting}
            value={first?.path ?? ''}
            onChange={({ path }) => change({ fields: [chosen(path)], dimensions: null })}
          />
        ) : (
          <ChosenFields
            kind={kind}
            fields={fields}
            fitting={fitting}
            onChange={(to) => change({ fields: to })}
          />
        )}
        {kind === 'values' && (
          <Checkbox
            size="xs"
            label="Unique"
            checked={value.unique}
            onChange={(event) => change({ unique: event.currentTarget.checked })}
          />
        )}
        {kind === 'text' && (
          <Select
            size="xs"
            maw={300}
            label="Language"
            data={LANGUAGES}
            value={value.language}
            allowDeselect={false}
            searchable
            onChange={(to) => to && change({ language: to })}
          />
        )}
        {kind === 'vector' && (
          <Group gap="sm" align="flex-end">
            <NumberInput
              size="xs"
              w={140}
              label="Dimensions"
              min={1}
              max={DIMENSIONS_MAX}
              allowDecimal={false}
              value={dimensions ?? ''}
              onChange={(to) => change({ dimensions: typeof to === 'number' ? to : null })}
            />
            <Select
              size="xs"
              w={140}
              label="Distance metric"
              data={DISTANCES}
              value={value.distance}
              allowDeselect={false}
              onChange={(to) => to && change({ distance: to })}
            />
          </Group>
        )}
        {error !== null && <Failure error={error} title="Could not create" />}
        <Group>
          <Button size="xs" type="submit" loading={busy} disabled={!body}>
            Create
          </Button>
        </Group>
      </Stack>
    </form>
  );
}

/** Several fields, each with its direction or its weight. */
function ChosenFields(props: {
  kind: IndexKind;
  fields: IndexField[];
  fitting: FieldInfo[];
  onChange: (fields: IndexField[]) => void;
}) {
  const { kind, fields, fitting, onChange } = props;
  const put = (place: number, to: Partial<IndexField>) =>
    onChange(fields.map((field, index) => (index === place ? { ...field, ...to } : field)));
  const isFree = ({ path }: FieldInfo) => !fields.some((field) => field.path === path);
  return (
    <Stack gap={6} maw={420}>
      {fields.map(({ path, descending, weight }, place) => (
        <Group key={path} gap={6} wrap="nowrap">
          <Text size="sm" className="cut" flex={1} title={path}>
            {path}
          </Text>
          {kind === 'text' ? (
            <NumberInput
              size="xs"
              w={80}
              aria-label={`Weight of ${path}`}
              title="Relevance multiplier for matches in this field"
              prefix="×"
              min={1}
              max={WEIGHT_MAX}
              allowDecimal={false}
              value={weight}
              onChange={(to) => typeof to === 'number' && put(place, { weight: to })}
            />
          ) : (
            <SegmentedControl
              size="xs"
              aria-label={`Sort order of ${path}`}
              data={[
                { value: 'up', label: 'ascending' },
                { value: 'down', label: 'descending' },
              ]}
              value={descending ? 'down' : 'up'}
              onChange={(to) => put(place, { descending: to === 'down' })}
            />
          )}
          <ActionIcon
            size="sm"
            variant="subtle"
            color="gray"
            aria-label={`Remove ${path}`}
            onClick={() => onChange(fields.toSpliced(place, 1))}
          >
            <IconX size={14} />
          </ActionIcon>
        </Group>
      ))}
      {fields.length < INDEX_FIELDS_MAX && (
        <FieldSelect
          key={fields.length}
          aria-label="Add a field"
          placeholder={fields.length > 0 ? 'Add another field' : 'Select a field'}
          fields={fitting.filter(isFree)}
          value=""
          onChange={({ path }) =>
            !fields.some((field) => field.path === path) && onChange([...fields, chosen(path)])
          }
        />
      )}
    </Stack>
  );
}
