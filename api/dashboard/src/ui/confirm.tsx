import { Text } from '@mantine/core';
import { modals } from '@mantine/modals';
import { done, failed } from './notify';

/** Asks before something is done, then says that it was done, or why not. */
export function confirm(question: {
  title: string;
  text: string;
  /** The name of the button. */
  action: string;
  /** What is said afterwards. */
  message: string;
  work: () => Promise<unknown>;
  harmless?: boolean;
}): void {
  const { title, text, action, message, work, harmless = false } = question;
  modals.openConfirmModal({
    title,
    children: <Text size="sm">{text}</Text>,
    labels: { confirm: action, cancel: 'Cancel' },
    confirmProps: harmless ? {} : { color: 'red.9' },
    onConfirm: () => attempt(work, message, `Action failed: ${action.toLowerCase()}`),
  });
}

/** Does something and says so, or why it failed. Returns whether it was done. */
export async function attempt(
  work: () => Promise<unknown>,
  message: string,
  title: string,
): Promise<boolean> {
  try {
    await work();
    done(message);
    return true;
  } catch (error) {
    failed(error, title);
    return false;
  }
}
