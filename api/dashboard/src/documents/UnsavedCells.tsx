import { Button, Group, Text } from '@mantine/core';
import { moment } from '../ui/format';
import type { CellDraft } from './cellDrafts';

/** Says what was typed into cells and never saved, such as before a reload. */
export function UnsavedCells(props: {
  drafts: CellDraft[];
  onSave: (draft: CellDraft) => void;
  onDiscard: (draft: CellDraft) => void;
}) {
  return props.drafts.map((draft) => {
    const { document, path, text, at } = draft;
    const cell = `${path} of ${document.id}`;
    return (
      <Group key={cell} gap="xs" role="status" aria-label={`Unsaved ${cell}`}>
        <Text size="sm" className="warning" truncate maw={700} title={text}>
          Unsaved edit: “{text}” in {cell} {moment(at)}
        </Text>
        <Button size="compact-xs" onClick={() => props.onSave(draft)}>
          Save edit
        </Button>
        <Button size="compact-xs" variant="default" onClick={() => props.onDiscard(draft)}>
          Discard
        </Button>
      </Group>
    );
  });
}
