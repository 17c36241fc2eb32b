import {
  Alert,
  Badge,
  Button,
  CloseButton,
  Group,
  Loader,
  ScrollArea,
  Stack,
  Tabs,
  Text,
  Title,
} from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { stringify } from '../api/json';
import { collection as collectionQuery } from '../api/queries';
import { DocumentFields } from '../fields/DocumentFields';
import { fieldAt, mistakesByField } from '../fields/mistakes';
import { documentTitle, titleSchema } from '../fields/titles';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { Changes } from './Changes';
import { History } from './History';
import { FindSimilar } from './Similar';
import { type Document, get, own } from './store';
import { useEdit } from './useEdit';

interface Props {
  collection: string;
  id: string;
  /** A revision in the past: nothing can be changed there. */
  asOf: number | undefined;
  /** The revision at which the table has the document; it moves with live changes. */
  seen: number | undefined;
  tab: string | undefined;
  editable: boolean;
  /** The fields whose vectors are in an index. */
  vectors: string[];
  onTab: (tab: string) => void;
  onSimilar: (id: string, path: string) => void;
  onClose: () => void;
}

/** One document beside the table: as a form, as JSON, and its history. */
export function DocumentPanel(props: Props) {
  const { collection, id, asOf, seen } = props;
  const { data, error, isPending } = useQuery({
    queryKey: ['document', collection, id, asOf, seen],
    queryFn: ({ signal }) => get(collection, id, asOf, signal),
    // Another document would be shown as a deleted one.
    placeholderData: (before, query) => (query?.queryKey[2] === id ? before : undefined),
    // What the table does not show, its live changes do not tell of.
    refetchInterval: seen === undefined && asOf === undefined ? 2_000 : false,
  });
  const schema = titleSchema(useQuery(collectionQuery(collection)).data);
  const title = data ? documentTitle(data, schema) : id;
  return (
    <Stack className="card" gap={0} h="100%" role="complementary" aria-label={`Document ${title}`}>
      <Group justify="space-between" px="sm" py={6} wrap="nowrap">
        <Title order={2} className="cut" title={title}>
          {title}
        </Title>
        <CloseButton onClick={props.onClose} aria-label="Close the document" />
      </Group>
      {isPending && <Loader size="sm" m="sm" />}
      {error && <Failure error={error} />}
      {data !== undefined && <Editor key={id} {...props} title={title} current={data} />}
    </Stack>
  );
}

function Editor(props: Props & { current: Document | null; title: string }) {
  const { collection, id, current, title, tab = 'fields' } = props;
  const editable = props.editable && props.asOf === undefined;
  const described = useQuery(collectionQuery(collection)).data;
  const edit = useEdit({ collection, id, current, editable, schema: titleSchema(described) });
  const { document, changes, theirs, met, error } = edit;
  const isThere = current !== null || edit.isEdited;

  const shown = isThere ? tab : 'history';
  return (
    <>
      {current && (
        <Group justify="space-between" gap={6} px="sm" pb={4}>
          <Text size="xs" c="dimmed">
            {title !== id && `${id} · `}updated {time(current._updated_at)} · revision{' '}
            {current._revision}
          </Text>
          <FindSimilar document={current} vectors={props.vectors} onFind={props.onSimilar} />
        </Group>
      )}
      <Tabs
        value={shown}
        onChange={(to) => to && props.onTab(to)}
        style={{ flex: 1, minHeight: 0, display: 'flex', flexDirection: 'column' }}
      >
        <Tabs.List>
          <Tabs.Tab value="fields" disabled={!isThere}>
            Fields
          </Tabs.Tab>
          <Tabs.Tab value="json" disabled={!isThere}>
            JSON
          </Tabs.Tab>
          <Tabs.Tab value="history">History</Tabs.Tab>
        </Tabs.List>
        <ScrollArea flex={1} p="sm" type="auto">
          <Stack gap="sm">
            {error !== null && <Failure error={error} title="Could not save" />}
            {theirs.length > 0 && edit.isDirty && (
              <Alert color="orange" title="Someone else changed this document">
                <Changes collection={collection} changes={theirs} />
                <Text size="sm" mt={4}>
                  {met.length > 0
                    ? `You both changed ${met.map(fieldAt).join(', ')}. Saving overwrites those values with yours and keeps their other changes.`
                    : 'Saving keeps both sets of changes, because you edited different fields.'}
                </Text>
              </Alert>
            )}
            <Tabs.Panel value="fields">
              {document ? (
                <DocumentFields
                  document={document}
                  collection={collection}
                  rules={described}
                  readOnly={!editable}
                  mistakes={mistakesByField(error)}
                  onChange={(to) => edit.edit(stringify(own(to), 2))}
                />
              ) : (
                <Text size="sm">Invalid JSON. Fix it on the JSON tab, or discard the draft.</Text>
              )}
            </Tabs.Panel>
            <Tabs.Panel value="json">
              <JsonEditor
                label={`${title} as JSON`}
                value={edit.text}
                readOnly={!editable}
                onChange={(to) => to !== edit.text && edit.edit(to)}
              />
            </Tabs.Panel>
            <Tabs.Panel value="history">
              <History
                collection={collection}
                id={id}
                current={current?._revision ?? null}
                editable={editable}
              />
            </Tabs.Panel>
          </Stack>
        </ScrollArea>
      </Tabs>
      {editable && isThere && (
        <Group p="sm" justify="space-between" style={{ borderTop: '1px solid var(--line)' }}>
          <Group gap="xs">
            <Button
              size="xs"
              onClick={edit.submit}
              loading={edit.busy}
              disabled={!edit.isDirty || !document}
            >
              Save
            </Button>
            {edit.isDirty && (
              <Button size="xs" variant="default" onClick={edit.discard}>
                Discard
              </Button>
            )}
            {changes.length > 0 && <Badge variant="light">{changes.length} changed</Badge>}
          </Group>
          <Button
            size="xs"
            variant="subtle"
            color="red"
            disabled={!current}
            onClick={async () => (await edit.drop()) && props.onClose()}
          >
            Delete
          </Button>
        </Group>
      )}
    </>
  );
}
