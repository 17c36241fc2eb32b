import { Alert, Button, Checkbox, Group, Modal, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import type { Json, JsonObject } from '../api/json';
import { DialogActions } from '../ui/DialogActions';
import { Failure } from '../ui/Failure';
import { count, plural } from '../ui/format';
import { done } from '../ui/notify';
import { type Outcome, PART, type Target, undoing, writeAll } from './bulk';
import { FieldSelect } from './FieldSelect';
import type { FieldInfo } from './fieldInfo';
import { countOf } from './store';
import { ValueInput } from './ValueInput';

/** The documents that are changed: marked ones, or all that match a filter; empty for all. */
export type Chosen = { ids: string[] } | { filter: string };

interface BulkProps {
  collection: string;
  chosen: Chosen;
  fields: FieldInfo[];
  deletes: boolean;
  onClose: () => void;
  /** Some were written. */
  onWritten?: (() => void) | undefined;
}

/** Changes a field of many documents, or deletes them. */
export function BulkForm(props: BulkProps & { opened: boolean }) {
  const { opened, onClose, deletes } = props;
  return (
    <Modal
      opened={opened}
      onClose={onClose}
      title={deletes ? 'Delete documents' : 'Update a field'}
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      <Bulk {...props} />
    </Modal>
  );
}

function Bulk(props: BulkProps) {
  const { collection, chosen, deletes } = props;
  const isMarked = 'ids' in chosen;
  const filter = isMarked ? '' : chosen.filter;
  const counted = useQuery({
    queryKey: ['count', collection, filter, 'bulk'],
    queryFn: ({ signal }) => countOf(collection, { filter }, signal),
    enabled: !isMarked,
    staleTime: 0,
    gcTime: 0,
  });
  const [field, setField] = useState<FieldInfo>();
  const [value, setValue] = useState<Json | undefined>();
  // A value that is half typed or wrong is none either: the field only goes if that is said.
  const [removes, setRemoves] = useState(false);
  const [error, setError] = useState<unknown>(null);
  const [outcome, setOutcome] = useState<Outcome>();
  const [busy, setBusy] = useState(false);
  const matched = isMarked ? chosen.ids.length : counted.data;
  const isChosen = field !== undefined && (removes || value !== undefined);
  const isReady = matched !== undefined && matched > 0 && (deletes || isChosen);

  async function run() {
    if (matched === undefined) return;
    setBusy(true);
    setError(null);
    setOutcome(undefined);
    const target: Target = isMarked ? chosen : { filter, matched };
    const path = field?.path ?? '';
    const update: JsonObject =
      removes || value === undefined ? { $unset: { [path]: true } } : { $set: { [path]: value } };
    try {
      const written = await writeAll(collection, target, deletes ? undefined : update, setOutcome);
      const verb = deletes ? 'Deleted' : 'Updated';
      done(`${verb} ${plural(written.documents, 'document')}`, undoing(collection, written));
      props.onWritten?.();
      props.onClose();
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <Stack>
      <Text size="sm">
        {isMarked
          ? plural(chosen.ids.length, 'selected document')
          : filter
            ? 'Applies to all documents that match the current search and filter.'
            : 'No filter is set. This applies to every document in the collection.'}
      </Text>
      {!deletes && (
        <Group align="flex-start" gap="xs">
          <FieldSelect
            w={180}
            label="Field"
            data-autofocus
            fields={props.fields.filter(({ path }) => path !== 'id' && !path.startsWith('_'))}
            value={field?.path ?? ''}
            onChange={(to) => {
              setField(to);
              setValue(undefined);
            }}
          />
          {!removes && (
            <ValueInput
              key={field?.path ?? ''}
              label="New value"
              field={field ?? { path: '', kind: 'any', isList: false, values: [] }}
              isList={field?.isList ?? false}
              value={value}
              onChange={setValue}
            />
          )}
        </Group>
      )}
      {!deletes && (
        <Checkbox
          size="xs"
          label="Remove the field"
          checked={removes}
          onChange={(event) => setRemoves(event.currentTarget.checked)}
        />
      )}
      {matched !== undefined && matched > PART && (
        <Alert color="orange">
          Changes to more than {count(PART)} documents are written in batches. If interrupted, the
          operation is only partially applied.
        </Alert>
      )}
      {error !== null && outcome && outcome.documents > 0 && (
        <Text size="sm" role="status">
          {plural(outcome.documents, 'document')} {outcome.documents === 1 ? 'was' : 'were'} written
          before the operation stopped.
        </Text>
      )}
      {(counted.error ?? error) !== null && <Failure error={counted.error ?? error} />}
      <DialogActions>
        <Button variant="default" disabled={busy} onClick={props.onClose}>
          Cancel
        </Button>
        <Button
          color={deletes ? 'red.9' : 'aero'}
          disabled={!isReady || busy}
          loading={!isMarked && counted.isPending}
          data-autofocus={deletes || undefined}
          onClick={run}
        >
          {busy
            ? `${count(outcome?.documents ?? 0)} of ${count(matched ?? 0)} …`
            : `${deletes ? 'Delete' : 'Update'} ${plural(matched ?? 0, 'document')}`}
        </Button>
      </DialogActions>
    </Stack>
  );
}
