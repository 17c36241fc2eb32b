// Serializes asynchronous work within one tab.

export class TaskMutex {
  private last: Promise<unknown> = Promise.resolve();

  /** Runs `work` after all earlier work has finished or failed. */
  runExclusive<R>(work: () => Promise<R>): Promise<R> {
    const result = this.last.then(work);
    this.last = result.catch(() => {});
    return result;
  }
}
