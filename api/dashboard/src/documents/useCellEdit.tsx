import { Text } from '@mantine/core';
import { modals } from '@mantine/modals';
import { useState } from 'react';
import { at, type Json, stringify } from '../api/json';
import { documentTitle } from '../fields/titles';
import { done, failed } from '../ui/notify';
import { typed } from './CellEditor';
import { type CellDraft, cellDrafts, forgetCell, keepCell } from './cellDrafts';
import { preview } from './columns';
import { changeAt } from './diff';
import { Conflict, save } from './save';
import { type Document, undo } from './store';

/**
 * Saves the value of a cell. If it has changed meanwhile, the person decides. What was typed and not
 * saved is in `drafts`.
 */
export function useCellEdit(
  collection: string,
  schema: unknown,
  wrote: (document: Document) => void,
) {
  const [drafts, setDrafts] = useState(() => cellDrafts(collection));
  const look = () => setDrafts(cellDrafts(collection));

  function forget(id: string, path: string) {
    forgetCell(collection, id, path);
    look();
  }

  async function edit(document: Document, path: string, value: Json | undefined, force = false) {
    const text = typeof value === 'string' ? value : value === undefined ? '' : stringify(value);
    try {
      const saving = save(collection, document, [changeAt(document, path, value)]);
      // From here on the edit waits for the cluster by itself, also beyond a reload.
      forget(document.id, path);
      const { revision, value: written } = await saving;
      wrote(written);
      done(`Updated ${path} of ${documentTitle(written, schema)}`, () =>
        undo(collection, revision),
      );
    } catch (error) {
      keepCell(collection, document, path, text);
      // It is offered above the table, also if the question stays without an answer.
      look();
      if (!(error instanceof Conflict) || !error.current || force) {
        return failed(error, 'Could not save');
      }
      const { current } = error;
      const theirs = at(current, path);
      const shown = theirs === undefined ? 'unset' : preview(theirs) || 'empty';
      modals.openConfirmModal({
        title: 'Someone else changed this field',
        children: (
          <Text size="sm">
            {path} is now <code>{shown}</code>. Overwrite it with your value?
          </Text>
        ),
        labels: { confirm: 'Overwrite', cancel: 'Keep theirs' },
        onCancel: () => forget(document.id, path),
        onConfirm: () => edit(current, path, value, true),
      });
    }
  }

  return {
    edit,
    drafts,
    /** Keeps what is being typed; nothing: it is not wanted. */
    keep: (document: Document, path: string, text: string | undefined) =>
      text === undefined ? forget(document.id, path) : keepCell(collection, document, path, text),
    resume: ({ document, path, text }: CellDraft) =>
      edit(document, path, typed(text, at(document, path))),
    discard: ({ document, path }: CellDraft) => forget(document.id, path),
  };
}
