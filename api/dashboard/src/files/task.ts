/** Work on many files: its progress is shown on every page until it ends. */
import { notifications } from '@mantine/notifications';
import { client } from '../api/queries';
import { failed } from '../ui/notify';

/**
 * Runs `work` and shows what it reports. `work` returns what is said at its end. Returns whether it
 * was done.
 */
export async function task(
  title: string,
  work: (report: (message: string) => void) => Promise<string>,
): Promise<boolean> {
  const id = `task-${Date.now()}-${Math.random()}`;
  const shown = { id, title, autoClose: false as const, withCloseButton: false, loading: true };
  notifications.show({ ...shown, message: 'Starting …' });
  try {
    const message = await work((message) => notifications.update({ ...shown, message }));
    notifications.update({
      ...shown,
      message,
      loading: false,
      autoClose: 6_000,
      withCloseButton: true,
    });
    return true;
  } catch (error) {
    notifications.hide(id);
    failed(error, `${title}: failed`);
    return false;
  } finally {
    await client.invalidateQueries({ queryKey: ['files'] });
  }
}
