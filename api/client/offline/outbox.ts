// Sends the changes of all local copies of one user in the order in which they were made. A change
// in one collection can depend on another collection through a reference or a policy.
import { TaskMutex } from './mutex';
import { ServerError, UnreachableError } from './server';
import type { Store } from './store';
import type { Exchange } from './sync';

export interface LocalCopy {
  collection: string;
  store: Store;
  exchange: Exchange;
}

/** Opens the user's copies on this device, except those whose database is in `openNames`. */
export type CopyOpener = (openNames: string[]) => Promise<LocalCopy[]>;

/** Statuses below 500 that a retry or a new sign-in resolves. */
const TRANSIENT_STATUSES = new Set([401, 408, 429]);

function isTransient(error: unknown): boolean {
  if (!(error instanceof ServerError)) return error instanceof UnreachableError;
  return error.reason.status >= 500 || TRANSIENT_STATUSES.has(error.reason.status);
}

export class UserOutbox {
  /** The copies that the app has opened in this tab. */
  readonly copies = new Set<LocalCopy>();
  private readonly mutex = new TaskMutex();

  /** Sends the unsent changes of `own`, each after the earlier changes of other copies. */
  async send(own: LocalCopy, openOthers: CopyOpener): Promise<void> {
    // Read first: every change up to this one is then visible in the other copies.
    const target = await own.store.lastUnsentOrder();
    if (target === undefined) return;
    await this.mutex.runExclusive(async () => {
      const open = new Map([...this.copies, own].map((copy) => [copy.store.name, copy]));
      const unopened = await openOthers([...open.keys()]);
      try {
        await sendInOrder(own, [...open.values()], unopened, target);
      } finally {
        for (const { store } of unopened) store.close();
      }
    });
  }
}

async function sendInOrder(
  own: LocalCopy,
  open: LocalCopy[],
  unopened: LocalCopy[],
  target: number,
): Promise<void> {
  // A copy that cannot sync, for example because its collection was dropped, must not stop others.
  const blocked: LocalCopy[] = [];
  for (;;) {
    const heads: { copy: LocalCopy; order: number }[] = [];
    for (const copy of [...open, ...unopened]) {
      if (blocked.includes(copy)) continue;
      // The app closed it. The caller retries, and then finds it among the unopened copies.
      if (copy !== own && copy.store.hasBeenClosed()) return;
      const order = await copy.store.firstUnsentOrder();
      if (order !== undefined && order <= target) heads.push({ copy, order });
    }
    const [first, second] = heads.sort((one, other) => one.order - other.order);
    if (!first || !heads.some(({ copy }) => copy === own)) return;
    const { copy } = first;
    const until = second?.order ?? target;
    try {
      // Conflicts in an unopened copy are left to the app, which may have a `resolve` callback.
      if (open.includes(copy)) await copy.exchange.send(until, blocked[0]?.collection);
      else if (!(await copy.exchange.sendUntilRejected(until))) blocked.push(copy);
    } catch (error) {
      if (copy === own || isTransient(error)) throw error;
      if (!copy.store.hasBeenClosed()) blocked.push(copy);
    }
  }
}
