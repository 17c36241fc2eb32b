// Reports promises that were rejected without a handler.
//
// The engine collects them in a `Set` that it does not expose. It iterates over that set once, after
// this script has been evaluated, which is the chance to take the iterator. An iterator of a set
// also yields later additions, as long as it never reaches the end.

import { printError } from './console.ts';
import { fireGlobalEvent } from './events.ts';

const { then } = Promise.prototype;
const reject = Promise.reject.bind(Promise);
const ignore = (): void => {};
let rejected: Iterator<Promise<unknown>>;

/** Must be the last thing that the engine's script does. */
export function trackRejections(): void {
  const prototype = Object.getPrototypeOf(new Set().values());
  const bait = reject();
  prototype[Symbol.iterator] = function (this: Iterator<Promise<unknown>>): Iterator<unknown> {
    delete prototype[Symbol.iterator];
    rejected = this;
    then.call(bait, undefined, ignore);
    return [].values();
  };
}

function report(promise: Promise<unknown>): void {
  then.call(promise, undefined, (reason: unknown) => {
    if (fireGlobalEvent('unhandledrejection', { promise, reason }))
      printError('Uncaught (in promise)', reason);
  });
}

export function reportRejections(): void {
  const last = reject();
  for (let next = rejected.next(); !next.done && next.value !== last; next = rejected.next())
    report(next.value);
  then.call(last, undefined, ignore);
}
