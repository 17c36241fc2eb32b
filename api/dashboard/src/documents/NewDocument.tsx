import { Button, Group, Modal, Stack, Tabs, Text } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconPlus } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { useDraft } from '../api/drafts';
import { parse, stringify } from '../api/json';
import { type Collection, collection as collectionQuery } from '../api/queries';
import { DocumentFields } from '../fields/DocumentFields';
import { mistakesByField, withFields } from '../fields/mistakes';
import { documentTitle, titleSchema } from '../fields/titles';
import { fieldsOfDocument, missingFields, newDocument } from '../fields/values';
import { DialogActions } from '../ui/DialogActions';
import { time } from '../ui/format';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { done } from '../ui/notify';
import { type Document, insert, undo } from './store';
import { parsedObject } from './storedEdit';

interface Props {
  collection: string;
  /** A document whose fields a new one gets where no schema names them. */
  like: Document | undefined;
  onInserted: (id: string) => void;
}

export function NewDocument(props: Props) {
  const [opened, modal] = useDisclosure();
  const { data: described, isPending } = useQuery(collectionQuery(props.collection));
  return (
    <>
      <Button
        size="xs"
        leftSection={<IconPlus size={14} />}
        disabled={isPending}
        onClick={modal.open}
      >
        New
      </Button>
      <Modal
        opened={opened}
        onClose={modal.close}
        title={`New document in ${props.collection}`}
        size="lg"
        closeButtonProps={{ 'aria-label': 'Close' }}
      >
        <Form {...props} described={described} onClose={modal.close} />
      </Modal>
    </>
  );
}

function Form(props: Props & { described: Collection | undefined; onClose: () => void }) {
  const { collection, like, described, onInserted, onClose } = props;
  const [initial] = useState(() => stringify(newDocument(fieldsOfDocument(described, {})), 2));
  const draft = useDraft<string>(`document/${collection}/new`, initial);
  const [error, setError] = useState<unknown>(null);
  const [mistakes, setMistakes] = useState<Record<string, string>>({});
  const [busy, setBusy] = useState(false);
  const document = parsedObject(draft.value);

  function change(text: string) {
    draft.change(text);
    setMistakes({});
    setError(null);
  }

  async function submit() {
    const missing = document ? missingFields(fieldsOfDocument(described, document), document) : [];
    if (missing.length > 0)
      return setMistakes(Object.fromEntries(missing.map((name) => [name, 'is required'])));
    setBusy(true);
    setError(null);
    try {
      const { value, revision } = await draft.save(() => insert(collection, parse(draft.value)));
      draft.settle(draft.value);
      const title = documentTitle(value, titleSchema(described));
      done(`Inserted ${title}`, () => undo(collection, revision));
      onClose();
      onInserted(value.id);
    } catch (failure) {
      setMistakes(mistakesByField(failure));
      setError(withFields(failure));
    } finally {
      setBusy(false);
    }
  }

  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void submit();
      }}
    >
      <Stack>
        {draft.restoredAt && draft.value !== initial && (
          <Group gap="xs">
            <Text size="sm" c="dimmed">
              Draft from {time(draft.restoredAt)}.
            </Text>
            <Button size="compact-xs" variant="default" onClick={draft.discard}>
              Start over
            </Button>
          </Group>
        )}
        <Tabs defaultValue="fields" keepMounted={false}>
          <Tabs.List mb="sm">
            <Tabs.Tab value="fields">Fields</Tabs.Tab>
            <Tabs.Tab value="json">JSON</Tabs.Tab>
          </Tabs.List>
          <Tabs.Panel value="fields">
            {document ? (
              <DocumentFields
                document={document}
                collection={collection}
                rules={described}
                readOnly={false}
                mistakes={mistakes}
                isNew
                like={like}
                onChange={(to) => change(stringify(to, 2))}
              />
            ) : (
              <Text size="sm">Invalid JSON. Fix it on the JSON tab.</Text>
            )}
          </Tabs.Panel>
          <Tabs.Panel value="json">
            <JsonEditor
              label="New document as JSON"
              value={draft.value}
              onChange={(text) => text !== draft.value && change(text)}
            />
            <Text size="sm" c="dimmed" mt="xs">
              If you omit <code>id</code> from the document, an ID is generated.
            </Text>
          </Tabs.Panel>
        </Tabs>
        <DialogActions error={error} failed="Insert failed">
          <Button variant="default" onClick={onClose}>
            Cancel
          </Button>
          <Button type="submit" loading={busy}>
            Insert
          </Button>
        </DialogActions>
      </Stack>
    </form>
  );
}
