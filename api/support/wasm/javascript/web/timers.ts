// Timers. They are kept in the engine, so an image can contain them; the host only sets an alarm.

import { elapsedMs } from 'aerodb:functions/invocation';
import { bindContext } from '../context.js';
import { callReporting } from './events.ts';
import { defineGlobal } from './idl.ts';

const DELAY_MS_MAX = 2 ** 31 - 1;
/** No invocation runs longer. Drivers set longer timers to renew their connections. */
const WALL_MS_MAX = 900_000;
const evaluateGlobally = globalThis.Function;

interface TimerState {
  id: number;
  callback: () => void;
  delayMs: number;
  repeats: boolean;
  dueMs: number;
  isReferenced: boolean;
}

/** The pending timers. The next to fire is the last. */
const queue: TimerState[] = [];
const pending = new Map<number, TimerState>();
let lastId = 0;

function schedule(timer: TimerState): void {
  timer.dueMs = elapsedMs() + timer.delayMs;
  let low = 0;
  let high = queue.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (queue[middle].dueMs > timer.dueMs) low = middle + 1;
    else high = middle;
  }
  queue.splice(low, 0, timer);
  pending.set(timer.id, timer);
}

function clearTimer(handle: unknown): void {
  const timer = pending.get(Number(handle));
  if (!timer) return;
  pending.delete(timer.id);
  queue.splice(queue.lastIndexOf(timer), 1);
}

/** As in Node.js and Deno, packages call `unref` on it. It also converts to its number. */
class Timeout {
  #timer: TimerState;

  constructor(timer: TimerState) {
    this.#timer = timer;
  }

  ref(): this {
    this.#timer.isReferenced = true;
    return this;
  }
  unref(): this {
    this.#timer.isReferenced = false;
    return this;
  }
  hasRef(): boolean {
    return this.#timer.isReferenced;
  }
  refresh(): this {
    clearTimer(this.#timer.id);
    schedule(this.#timer);
    return this;
  }
  [Symbol.toPrimitive](): number {
    return this.#timer.id;
  }
}

function startTimer(handler: unknown, delay: unknown, given: unknown[], repeats: boolean): Timeout {
  const call = bindContext(
    typeof handler === 'function' ? handler : evaluateGlobally(`${handler}`),
  );
  const ms = Number(delay);
  lastId += 1;
  const timer = {
    id: lastId,
    callback: () => Reflect.apply(call, globalThis, given),
    // An interval without a delay would keep a thread busy.
    delayMs: Math.max(ms >= 1 && ms <= DELAY_MS_MAX ? ms : 0, repeats ? 1 : 0),
    repeats,
    dueMs: 0,
    isReferenced: true,
  };
  schedule(timer);
  return new Timeout(timer);
}

export function setTimeout(handler: unknown, delay: unknown = 0, ...given: unknown[]): Timeout {
  return startTimer(handler, delay, given, false);
}

function setInterval(handler: unknown, delay: unknown = 0, ...given: unknown[]): Timeout {
  return startTimer(handler, delay, given, true);
}

export function referenceTimer(handle: unknown, isReferenced: boolean): void {
  const timer = pending.get(Number(handle));
  if (timer) timer.isReferenced = isReferenced;
}

export function runNextTimer(): void {
  const timer = queue.pop();
  if (!timer) return;
  if (timer.repeats) schedule(timer);
  else pending.delete(timer.id);
  callReporting(timer.callback);
}

export function measureNextDelay(): number | undefined {
  return queue.length > 0 ? queue[queue.length - 1].dueMs - elapsedMs() : undefined;
}

/** Whether a timeout that would keep Deno running is due by this time. */
export function hasTimeoutBy(limitMs: number): boolean {
  return (
    queue.findLast((timer) => timer.isReferenced && !timer.repeats && timer.dueMs <= limitMs) !==
    undefined
  );
}

export const readLastTimerId = (): number => lastId;

/** The pending timers after the timer `id` that would keep Deno running. */
export function countTimersAfter(id: number): number {
  return queue.filter(
    (timer) => timer.isReferenced && timer.id > id && timer.delayMs <= WALL_MS_MAX,
  ).length;
}

const enqueueMicrotask = globalThis.queueMicrotask;

function queueMicrotask(callback: () => void): void {
  if (typeof callback !== 'function') throw new TypeError('queueMicrotask takes a function');
  enqueueMicrotask(() => callReporting(callback));
}

defineGlobal('setTimeout', setTimeout);
defineGlobal('setInterval', setInterval);
defineGlobal('clearTimeout', clearTimer);
defineGlobal('clearInterval', clearTimer);
defineGlobal('queueMicrotask', queueMicrotask);
