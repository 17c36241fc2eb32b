import { Button, Modal, Stack, Text, TextInput, Title } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconPlus } from '@tabler/icons-react';
import { useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { type FormEvent, useState } from 'react';
import { useDraft } from '../api/drafts';
import { type FieldDefinition, NEW_FIELD } from '../fields/definition';
import { FieldList } from '../fields/FieldList';
import { problemOf } from '../fields/problems';
import { createCollection } from '../fields/save';
import { TitleSelect } from '../fields/TitleSelect';
import { collectionEdit } from '../fields/write';
import { useOpening } from '../frame/opening';
import { DialogActions } from '../ui/DialogActions';
import { DraftNotice } from '../ui/DraftNotice';
import { done } from '../ui/notify';

interface Draft {
  name: string;
  fields: FieldDefinition[];
  title?: string | undefined;
}

const EMPTY: Draft = { name: '', fields: [NEW_FIELD] };

export function NewCollection() {
  const [opened, modal] = useDisclosure();
  useOpening('new', modal.open);
  return (
    <>
      <Button size="xs" leftSection={<IconPlus size={14} />} onClick={modal.open}>
        New collection
      </Button>
      <Modal
        opened={opened}
        onClose={modal.close}
        title="New collection"
        size="xl"
        closeButtonProps={{ 'aria-label': 'Close' }}
      >
        <CollectionForm onClose={modal.close} />
      </Modal>
    </>
  );
}

function CollectionForm({ onClose }: { onClose: () => void }) {
  const draft = useDraft<Draft>('collection/new', EMPTY);
  const { value, change, discard } = draft;
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);
  const client = useQueryClient();
  const navigate = useNavigate();
  const { name, fields, title } = value;
  const named = fields.filter((field) => field.name !== '');
  const isWrong = named.some((field) => problemOf(field, named));

  async function submit(event: FormEvent) {
    event.preventDefault();
    setError(null);
    setBusy(true);
    const collection = name.trim();
    try {
      await createCollection(collection, collectionEdit({}, [], named, title), named);
      discard();
      done(`Created ${collection}`);
      onClose();
      // What follows is a first document, or a file to import.
      const search = named.length > 0 ? {} : { tab: 'fields' };
      await navigate({ to: '/collections/$collection', params: { collection }, search });
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
      await client.invalidateQueries({ queryKey: ['collections'] });
    }
  }

  return (
    <form onSubmit={submit}>
      <Stack>
        <DraftNotice draft={draft} />
        <TextInput
          label="Name"
          description="Letters, digits, _ and -. Must start with a letter."
          value={name}
          onChange={(event) => change({ ...value, name: event.currentTarget.value })}
          required
          data-autofocus
        />
        <Stack gap="xs" component="section">
          <Title order={2}>Fields</Title>
          <Text size="sm" c="dimmed">
            Optional. You can add or change fields later.
          </Text>
          <FieldList
            fields={fields}
            stored={[]}
            around={{
              collection: name.trim(),
              schema: undefined,
              hasDocuments: false,
              editable: true,
              isGroup: false,
            }}
            onChange={(to) => change({ ...value, fields: to })}
          />
          <TitleSelect
            fields={named}
            title={title}
            editable
            onChange={(to) => change({ ...value, title: to })}
          />
        </Stack>
        <DialogActions error={error} failed="Could not create">
          {(name !== '' || named.length > 0) && (
            <Button variant="default" onClick={discard}>
              Clear
            </Button>
          )}
          <Button type="submit" loading={busy} disabled={isWrong}>
            Create
          </Button>
        </DialogActions>
      </Stack>
    </form>
  );
}
