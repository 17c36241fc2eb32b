import { useHotkeys } from '@mantine/hooks';
import { useEffect } from 'react';
import { clearUndoHistory, undoLatest } from '../ui/notify';

/** Makes Ctrl+Z undo the edits of this table, newest first. Text inputs keep their own undo. */
export function useUndoKey(isEnabled: boolean): void {
  // A key press must not undo changes that are no longer on screen.
  useEffect(() => {
    clearUndoHistory();
    return clearUndoHistory;
  }, []);
  useHotkeys([
    [
      'mod+Z',
      ({ repeat }) => {
        if (isEnabled && !repeat && !document.querySelector('[aria-modal=true]')) undoLatest();
      },
    ],
  ]);
}
