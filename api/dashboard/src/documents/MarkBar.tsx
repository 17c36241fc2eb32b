import { Button, CloseButton, Group, Menu, Text } from '@mantine/core';
import { IconDownload, IconPencil, IconTrash } from '@tabler/icons-react';
import { useRef } from 'react';
import { exportFile } from '../collections/upload';
import { count, plural } from '../ui/format';
import { failed } from '../ui/notify';
import { BulkForm, type Chosen } from './BulkForm';
import { exportMarked, type FileType } from './bulk';
import type { FieldInfo } from './fieldInfo';
import { type Marks, NO_MARKS } from './marks';

/** What is asked for the marked documents: it can also be asked for by a key. */
export type Asked = 'change' | 'delete' | null;

/** How many documents are marked, and what can be done with them. */
export function MarkBar(props: {
  collection: string;
  marks: Marks;
  /** Documents that match; they may be more than the table shows. */
  matched: number | undefined;
  filter: string;
  order: string | undefined;
  fields: FieldInfo[];
  editable: boolean;
  asked: Asked;
  onAsk: (asked: Asked) => void;
  onMark: (marks: Marks) => void;
  /** Some were changed or deleted: the bar goes, and the focus that it had with it. */
  onWritten: () => void;
}) {
  const { collection, marks, matched, filter, order, editable, asked, onAsk, onMark } = props;
  const marked = marks.all ? (matched ?? marks.ids.size) : marks.ids.size;
  // The window keeps its words while it closes.
  const last = useRef<Asked>(asked);
  if (asked) last.current = asked;
  const chosen: Chosen = marks.all ? { filter } : { ids: [...marks.ids] };
  if (marked === 0) return null;

  async function save(type: FileType) {
    try {
      if ('ids' in chosen) await exportMarked(collection, chosen.ids, type);
      else await exportFile(collection, type, { filter, order });
    } catch (error) {
      failed(error, 'Export failed');
    }
  }

  return (
    <Group gap={6} role="toolbar" aria-label="Selected documents">
      <Text size="sm" fw={600} role="status">
        {count(marked)} selected
      </Text>
      {!marks.all && matched !== undefined && matched > marked && (
        <Button size="compact-sm" variant="subtle" onClick={() => onMark({ ...marks, all: true })}>
          Select all {plural(matched, 'document')}
          {filter && ' that match'}
        </Button>
      )}
      {editable && (
        <>
          <Button
            size="compact-sm"
            variant="default"
            leftSection={<IconPencil size={14} />}
            onClick={() => onAsk('change')}
          >
            Update …
          </Button>
          <Button
            size="compact-sm"
            variant="default"
            c="var(--failure)"
            leftSection={<IconTrash size={14} />}
            onClick={() => onAsk('delete')}
          >
            Delete …
          </Button>
        </>
      )}
      <Menu position="bottom-start">
        <Menu.Target>
          <Button size="compact-sm" variant="default" leftSection={<IconDownload size={14} />}>
            Export
          </Button>
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Item onClick={() => save('text/csv')}>As CSV</Menu.Item>
          <Menu.Item onClick={() => save('application/x-ndjson')}>As JSON Lines</Menu.Item>
        </Menu.Dropdown>
      </Menu>
      <CloseButton size="sm" aria-label="Clear selection" onClick={() => onMark(NO_MARKS)} />
      <BulkForm
        opened={asked !== null && editable}
        deletes={last.current === 'delete'}
        onClose={() => onAsk(null)}
        onWritten={() => {
          onMark(NO_MARKS);
          props.onWritten();
        }}
        collection={collection}
        chosen={chosen}
        fields={props.fields}
      />
    </Group>
  );
}
