/** Asks before work is lost that nothing keeps. Drafts are kept: they need no question. */
import { Text } from '@mantine/core';
import { modals } from '@mantine/modals';
import { useBlocker } from '@tanstack/react-router';

/** Asks whether to leave what was typed. Resolves to false for staying. */
export function askToLeave(): Promise<boolean> {
  return new Promise((resolve) => {
    modals.openConfirmModal({
      title: 'Leave without saving?',
      children: <Text size="sm">Your unsaved changes will be lost.</Text>,
      labels: { confirm: 'Leave', cancel: 'Stay' },
      confirmProps: { color: 'red.9' },
      onConfirm: () => resolve(true),
      onClose: () => resolve(false),
    });
  });
}

/** While `isUnsaved`, another page, a reload and a closed tab need a confirmation. */
export function useLeaveGuard(isUnsaved: boolean): void {
  useBlocker({
    // Other parameters show another part of the same page.
    shouldBlockFn: async ({ current, next }) =>
      isUnsaved && current.pathname !== next.pathname && !(await askToLeave()),
    enableBeforeUnload: () => isUnsaved,
    disabled: !isUnsaved,
  });
}
