// `AbortController` and `AbortSignal`.

import { callReporting, Event, EventTarget, fireEvent } from './events.ts';
import { defineInterfaces, INTERNAL, requireInternal } from './idl.ts';
import { setTimeout } from './timers.ts';

let abortSignal: (signal: AbortSignal, reason: unknown) => void;
/** Calls `action` when `signal` is aborted, before its listeners. */
export let whenAborted: (signal: AbortSignal, action: () => void) => void;

export class AbortSignal extends EventTarget {
  #isAborted = false;
  #reason: unknown;
  #actions: (() => void)[] = [];
  /** The signals that this one follows. They follow no others themselves. */
  #sources: Set<AbortSignal> | undefined;
  #dependents: AbortSignal[] = [];
  #handler: ((event: Event) => void) | null = null;
  #callHandler: ((event: Event) => void) | undefined;

  static {
    whenAborted = (signal, action) => void signal.#actions.push(action);
    abortSignal = (signal, given) => {
      if (signal.#isAborted) return;
      const reason =
        given === undefined ? new DOMException('The signal has been aborted', 'AbortError') : given;
      const aborted = [signal, ...signal.#dependents.filter((dependent) => !dependent.#isAborted)];
      for (const each of aborted) {
        each.#isAborted = true;
        each.#reason = reason;
      }
      for (const each of aborted) {
        for (const action of each.#actions.splice(0)) callReporting(action);
        fireEvent(each, new Event('abort'));
      }
    };
  }

  constructor(token: unknown = undefined) {
    requireInternal(token);
    super();
  }

  static abort(reason: unknown = undefined): AbortSignal {
    const signal = new AbortSignal(INTERNAL);
    abortSignal(signal, reason);
    return signal;
  }

  static timeout(ms: number): AbortSignal {
    if (!(ms >= 0 && ms <= Number.MAX_SAFE_INTEGER)) throw new TypeError(`invalid timeout ${ms}`);
    const signal = new AbortSignal(INTERNAL);
    setTimeout(
      () => abortSignal(signal, new DOMException('Signal timed out.', 'TimeoutError')),
      ms,
    ).unref();
    return signal;
  }

  static any(signals: Iterable<AbortSignal>): AbortSignal {
    const all = [...signals];
    const aborted = all.find((signal) => signal.#isAborted);
    if (aborted) return AbortSignal.abort(aborted.#reason);
    const signal = new AbortSignal(INTERNAL);
    signal.#sources = new Set(all.flatMap((source) => [...(source.#sources ?? [source])]));
    for (const source of signal.#sources) source.#dependents.push(signal);
    return signal;
  }

  get aborted(): boolean {
    return this.#isAborted;
  }
  get reason(): unknown {
    return this.#reason;
  }
  get onabort(): ((event: Event) => void) | null {
    return this.#handler;
  }
  set onabort(handler: ((event: Event) => void) | null) {
    this.#handler = typeof handler === 'function' ? handler : null;
    this.#callHandler ??= (event) => this.#handler?.(event);
    this.addEventListener('abort', this.#callHandler);
  }
  throwIfAborted(): void {
    if (this.#isAborted) throw this.#reason;
  }
}

export class AbortController {
  #signal = new AbortSignal(INTERNAL);

  get signal(): AbortSignal {
    return this.#signal;
  }
  abort(reason: unknown = undefined): void {
    abortSignal(this.#signal, reason);
  }
}

defineInterfaces({ AbortSignal, AbortController });
