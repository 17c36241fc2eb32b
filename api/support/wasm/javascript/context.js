// `AsyncLocalStorage` and `AsyncResource`. The engine has no promise hooks, so the context is
// carried in three ways, none of which is active until a function creates an `AsyncLocalStorage`:
//
// - Callbacks of `then`, timers and `queueMicrotask` are bound to the context that passed them.
// - `await promise` reads `promise.constructor` just before it subscribes. A getter uses that
//   moment to put reactions around the continuation that enter and leave the awaiting context.
// - Other awaits queue their continuation immediately. Microtasks run in order, so each context
//   switch queues a marker that repeats the switch for the microtasks behind it.

/** A context maps each storage to its store, and is never modified. */
const EMPTY_CONTEXT = new Map();
/** How often a marker repeats. An empty marker cannot be detected, so without a limit the microtask
 * queue would never drain. Afterwards the context is empty. */
const MARKER_REPEATS_MAX = 32;

const nativeThen = Promise.prototype.then;
const settledPromise = Promise.resolve();

let currentContext = EMPTY_CONTEXT;
/** The marker that ran last, and the one that was queued last. */
let activeMarker = { context: EMPTY_CONTEXT, repeats: 0, hasRun: true };
let lastMarker = activeMarker;
/** Promises awaited since the last switch, which still need the reaction that leaves the
 * context. */
let awaitedPromises = [];
let isSubscribing = false;
let isTrackingContext = false;

/** Calls the native `then` without triggering the getter. */
function subscribeUntracked(promise, onFulfilled, onRejected) {
  const wasSubscribing = isSubscribing;
  isSubscribing = true;
  try {
    return nativeThen.call(promise, onFulfilled, onRejected);
  } finally {
    isSubscribing = wasSubscribing;
  }
}

function resumeMarkerContext() {
  const { context, repeats } = activeMarker;
  switchContext(repeats > 0 ? context : EMPTY_CONTEXT, repeats - 1);
}

function switchContext(context, repeats = MARKER_REPEATS_MAX) {
  if (awaitedPromises.length > 0) {
    for (const promise of awaitedPromises) subscribeUntracked(promise, resumeMarkerContext, resumeMarkerContext);
    awaitedPromises = [];
  }
  currentContext = context;
  if (lastMarker.context === context && (context === EMPTY_CONTEXT || !lastMarker.hasRun)) {
    lastMarker.repeats = Math.max(lastMarker.repeats, repeats);
    return;
  }
  const marker = { context, repeats, hasRun: false };
  lastMarker = marker;
  subscribeUntracked(settledPromise, () => {
    marker.hasRun = true;
    activeMarker = marker;
    resumeMarkerContext();
  });
}

function runInContext(context, call, self, given) {
  const outer = currentContext;
  switchContext(context);
  try {
    return Reflect.apply(call, self, given);
  } finally {
    switchContext(outer);
  }
}

/** Returns a function that calls `call` in the current context. */
export function bindContext(call) {
  if (!isTrackingContext || typeof call !== "function") return call;
  const context = currentContext;
  return function (...given) {
    return runInContext(context, call, this, given);
  };
}

function trackContext() {
  if (isTrackingContext) return;
  isTrackingContext = true;
  const { prototype } = settledPromise.constructor;
  const { constructor } = prototype;
  Object.defineProperty(prototype, "constructor", {
    configurable: true,
    get() {
      if (isSubscribing || this === prototype) return constructor;
      const context = currentContext;
      const enter = () => switchContext(context);
      try {
        subscribeUntracked(this, enter, enter);
        awaitedPromises.push(this);
      } catch {
        // The object only inherits from `Promise.prototype`, so `await` treats it as a thenable.
      }
      return constructor;
    },
    set(value) {
      Object.defineProperty(this, "constructor", { value, writable: true, configurable: true });
    },
  });
  prototype.then = function then(onFulfilled, onRejected) {
    return subscribeUntracked(this, bindContext(onFulfilled), bindContext(onRejected));
  };
  const enqueue = globalThis.queueMicrotask;
  globalThis.queueMicrotask = (call) => enqueue(bindContext(call));
}

export class AsyncLocalStorage {
  /** Replaced by `disable`, which hides the stores of all existing contexts. */
  #key = {};
  #defaultValue;
  constructor({ defaultValue, name = "" } = {}) {
    this.#defaultValue = defaultValue;
    this.name = name;
    trackContext();
  }
  run(store, call, ...given) {
    return runInContext(new Map(currentContext).set(this.#key, store), call, undefined, given);
  }
  exit(call, ...given) {
    return this.run(undefined, call, ...given);
  }
  enterWith(store) {
    switchContext(new Map(currentContext).set(this.#key, store));
  }
  getStore() {
    return currentContext.has(this.#key) ? currentContext.get(this.#key) : this.#defaultValue;
  }
  disable() {
    this.#key = {};
  }
  static bind = (call) => bindContext(call);
  static snapshot = () => bindContext((call, ...given) => call(...given));
}

export class AsyncResource {
  #context = currentContext;
  runInAsyncScope(call, self, ...given) {
    return runInContext(this.#context, call, self, given);
  }
  bind(call, self) {
    const context = this.#context;
    return function (...given) {
      return runInContext(context, call, self ?? this, given);
    };
  }
  emitDestroy() {
    return this;
  }
  static bind = (call, _type, self) => new AsyncResource().bind(call, self);
}
