// Events, for targets that have no parents.

import { elapsedMs } from 'aerodb:functions/invocation';
import { printError } from './console.ts';
import { defineGlobal, defineInterfaces, isObject, toDictionary } from './idl.ts';

const PHASES = { NONE: 0, CAPTURING_PHASE: 1, AT_TARGET: 2, BUBBLING_PHASE: 3 };

type EventCallback = ((event: Event) => void) | { handleEvent(event: Event): void };

interface Listener {
  callback: EventCallback;
  capture: boolean;
  once: boolean;
  passive: boolean;
  isRemoved: boolean;
}

interface EventState {
  target: EventTarget | null;
  isDispatching: boolean;
  isTrusted: boolean;
  isCancelled: boolean;
  isPassive: boolean;
  stopsPropagation: boolean;
  stopsImmediately: boolean;
}

let stateOf: (event: Event) => EventState;

export class Event {
  #type: string;
  #options: EventInit;
  #timeStamp = elapsedMs();
  #state: EventState = {
    target: null,
    isDispatching: false,
    isTrusted: false,
    isCancelled: false,
    isPassive: false,
    stopsPropagation: false,
    stopsImmediately: false,
  };

  static {
    stateOf = (event) => event.#state;
  }

  constructor(type: string, options: EventInit = {}) {
    if (type === undefined) throw new TypeError('an event needs a type');
    this.#type = `${type}`;
    const { bubbles, cancelable, composed } = toDictionary(options);
    this.#options = { bubbles, cancelable, composed };
  }

  get type(): string {
    return this.#type;
  }
  get bubbles(): boolean {
    return Boolean(this.#options.bubbles);
  }
  get cancelable(): boolean {
    return Boolean(this.#options.cancelable);
  }
  get composed(): boolean {
    return Boolean(this.#options.composed);
  }
  get timeStamp(): number {
    return this.#timeStamp;
  }
  get isTrusted(): boolean {
    return this.#state.isTrusted;
  }
  get target(): EventTarget | null {
    return this.#state.target;
  }
  get srcElement(): EventTarget | null {
    return this.#state.target;
  }
  get currentTarget(): EventTarget | null {
    return this.#state.isDispatching ? this.#state.target : null;
  }
  get eventPhase(): number {
    return this.#state.isDispatching ? PHASES.AT_TARGET : PHASES.NONE;
  }
  get defaultPrevented(): boolean {
    return this.#state.isCancelled;
  }
  get returnValue(): boolean {
    return !this.#state.isCancelled;
  }
  set returnValue(value: boolean) {
    if (!value) this.preventDefault();
  }
  get cancelBubble(): boolean {
    return this.#state.stopsPropagation;
  }
  set cancelBubble(value: boolean) {
    if (value) this.stopPropagation();
  }
  composedPath(): EventTarget[] {
    return this.currentTarget ? [this.currentTarget] : [];
  }
  preventDefault(): void {
    if (this.#options.cancelable && !this.#state.isPassive) this.#state.isCancelled = true;
  }
  stopPropagation(): void {
    this.#state.stopsPropagation = true;
  }
  stopImmediatePropagation(): void {
    this.#state.stopsPropagation = true;
    this.#state.stopsImmediately = true;
  }
}

class CustomEvent extends Event {
  #detail: unknown;

  constructor(type: string, options: CustomEventInit = {}) {
    super(type, options);
    this.#detail = options?.detail ?? null;
  }

  get detail(): unknown {
    return this.#detail;
  }
}

const readCapture = (options: unknown): boolean =>
  Boolean(isObject(options) ? (options as EventListenerOptions).capture : options);

export class EventTarget {
  #listeners: Map<string, Listener[]> | undefined;

  addEventListener(
    type: string,
    callback: EventCallback | null,
    options: unknown = undefined,
  ): void {
    const { once, passive, signal }: AddEventListenerOptions = isObject(options) ? options : {};
    if (signal === null) throw new TypeError('the signal option must be an AbortSignal');
    if (callback === null || callback === undefined || signal?.aborted) return;
    const capture = readCapture(options);
    this.#listeners ??= new Map();
    const listeners = this.#listeners.get(`${type}`) ?? [];
    if (listeners.some((it) => it.callback === callback && it.capture === capture)) return;
    const listener = {
      callback,
      capture,
      once: Boolean(once),
      passive: Boolean(passive),
      isRemoved: false,
    };
    // A dispatch that is under way keeps the earlier list.
    this.#listeners.set(`${type}`, [...listeners, listener]);
    signal?.addEventListener('abort', () => this.#remove(`${type}`, listener));
  }

  removeEventListener(
    type: string,
    callback: EventCallback | null,
    options: unknown = undefined,
  ): void {
    const capture = readCapture(options);
    const listeners = this.#listeners?.get(`${type}`);
    const listener = listeners?.find((it) => it.callback === callback && it.capture === capture);
    if (listener) this.#remove(`${type}`, listener);
  }

  dispatchEvent(event: Event): boolean {
    const state = stateOf(event);
    if (state.isDispatching)
      throw new DOMException('the event is already being dispatched', 'InvalidStateError');
    state.target = this;
    state.isDispatching = true;
    const listeners = this.#listeners?.get(event.type) ?? [];
    for (const capture of [true, false]) {
      if (state.stopsPropagation) break;
      for (const listener of listeners) {
        if (listener.capture !== capture || listener.isRemoved || state.stopsImmediately) continue;
        if (listener.once) this.#remove(event.type, listener);
        state.isPassive = listener.passive;
        const { callback } = listener;
        callReporting(() =>
          typeof callback === 'function' ? callback.call(this, event) : callback.handleEvent(event),
        );
      }
    }
    Object.assign(state, {
      isDispatching: false,
      isPassive: false,
      stopsPropagation: false,
      stopsImmediately: false,
    });
    return !state.isCancelled;
  }

  #remove(type: string, listener: Listener): void {
    listener.isRemoved = true;
    this.#listeners?.set(type, this.#listeners.get(type)?.filter((it) => it !== listener) ?? []);
  }
}

const { dispatchEvent } = EventTarget.prototype;
const globalTarget = new EventTarget();
let isReporting = false;

/** Dispatches an event of the runtime. Returns whether no listener has cancelled it. */
export function fireEvent(target: EventTarget, event: Event): boolean {
  stateOf(event).isTrusted = true;
  return dispatchEvent.call(target, event);
}

/** Dispatches an event with these members to the listeners of the global object. */
export function fireGlobalEvent(type: string, members: object): boolean {
  return fireEvent(globalTarget, Object.assign(new Event(type, { cancelable: true }), members));
}

/** Logs an exception that no code can catch, unless a listener handles it. */
export function reportError(error: unknown): void {
  if (!isReporting) {
    isReporting = true;
    const isHandled = !fireGlobalEvent('error', {
      error,
      message: error instanceof Error ? error.message : '',
    });
    isReporting = false;
    if (isHandled) return;
  }
  printError('Uncaught', error);
}

export function callReporting(call: () => void): void {
  try {
    call();
  } catch (error) {
    reportError(error);
  }
}

defineInterfaces({ Event, CustomEvent, EventTarget });
Object.assign(Event, PHASES);
Object.assign(Event.prototype, PHASES);
defineGlobal('reportError', reportError);
for (const name of ['addEventListener', 'removeEventListener', 'dispatchEvent'] as const) {
  defineGlobal(name, globalTarget[name].bind(globalTarget));
}
