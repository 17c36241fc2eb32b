/** Signing out, which removes what this browser keeps of the account. */
import { countDrafts, removeDrafts } from '../api/drafts';
import { pendingEdits, removeEdits } from '../api/pendingEdits';
import { signOut } from '../api/session';
import { clearHistory } from '../sql/history';
import { confirm } from '../ui/confirm';
import { plural } from '../ui/format';

function leave(): void {
  removeDrafts();
  removeEdits();
  clearHistory();
  signOut();
}

/** Signs out, and asks first if unsaved work would go with it. */
export function askAndSignOut(): void {
  const unsaved = countDrafts() + pendingEdits().length;
  if (unsaved === 0) {
    leave();
    return;
  }
  confirm({
    title: 'Sign out and delete unsaved work?',
    text: `Signing out deletes ${plural(unsaved, 'unsaved draft or edit', 'unsaved drafts and edits')} from this browser.`,
    action: 'Sign out and delete',
    message: 'Signed out',
    work: async () => leave(),
  });
}
