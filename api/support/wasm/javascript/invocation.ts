// The exports of the engine, by which the host runs one invocation (`world.wit`). An exception in
// one of them would trap.

import * as host from 'aerodb:functions/exchanges';
import { elapsedMs } from 'aerodb:functions/invocation';
import { ADDRESS, compileProgram, explainRefusal, findHandler, NO_HANDLER } from './handler.ts';
import { AbortController, type AbortSignal } from './web/abort.ts';
import { Body, type ChunkSource } from './web/body.ts';
import { beginPrinting, printError } from './web/console.ts';
import {
  discardBody,
  Exchange,
  finishWrite,
  hasHoldingOperations,
  OWN_EXCHANGE,
  prepareBody,
  writeBody,
} from './web/exchange.ts';
import { encodeHeaders } from './web/headers.ts';
import { INTERNAL } from './web/idl.ts';
import { reportRejections } from './web/rejections.ts';
import { Request, type RequestState } from './web/request.ts';
import { Response, readResponse } from './web/response.ts';
import {
  countTimersAfter,
  hasTimeoutBy,
  measureNextDelay,
  readLastTimerId,
  runNextTimer,
} from './web/timers.ts';

export { onChunk, onFailure, onResponse } from './web/exchange.ts';

/** Timeouts that are due this long after the response still fire. */
const TIMER_GRACE_MS = 1_000;
const HANDLER_INFO = { remoteAddr: ADDRESS, completed: Promise.resolve() };

let program: () => Promise<void>;
let compileFailure: { error: unknown } | undefined;
/** The top-level code, once it has started. */
let evaluation: Promise<void> | undefined;
let isEvaluated = false;
let isCheck = false;
/** Aborted when the client leaves. It exists only if the function has asked for its signal. */
let client: AbortController | undefined;
let hasClientLeft = false;
/** The body of the response, while it is being written. */
let responseSource: ChunkSource | undefined;
let hasResponded = false;
let graceEndMs: number | undefined;
/** The last timer that top-level code has started. */
let topLevelTimerId = 0;
/** The pending promises of `waitUntil`. */
let awaitedCount = 0;

export function compile(source: string, file: string, eagerly: boolean): void {
  try {
    program = compileProgram(source, file, eagerly);
  } catch (error) {
    compileFailure = { error };
    program = () => Promise.reject(error);
  }
}

export function evaluate(): void {
  evaluation = program();
  // Each invocation reports an error.
  evaluation.then(
    () => {
      isEvaluated = true;
    },
    () => {},
  );
}

export function check(): void {
  isCheck = true;
}

/** `EdgeRuntime.waitUntil`. */
export async function waitUntil(promise: unknown): Promise<void> {
  awaitedCount += 1;
  try {
    await promise;
  } catch (error) {
    printError('Uncaught (in waitUntil)', error);
  } finally {
    awaitedCount -= 1;
  }
}

const describeDeparture = (): DOMException =>
  new DOMException('The request has been cancelled.', 'AbortError');

function findClientSignal(): AbortSignal {
  client ??= new AbortController();
  if (hasClientLeft) client.abort(describeDeparture());
  return client.signal;
}

/** Why source that is being deployed cannot handle requests, if it cannot. */
async function findRefusal(): Promise<string | undefined> {
  if (compileFailure) return explainRefusal(compileFailure.error);
  try {
    await program();
  } catch (error) {
    // Other errors may come from variables that the function will have once it is deployed.
    return error instanceof ReferenceError ? explainRefusal(error) : undefined;
  }
  return findHandler() ? undefined : NO_HANDLER;
}

async function respondToCheck(): Promise<Response> {
  const refusal = await findRefusal();
  return new Response(refusal, { status: refusal ? 400 : 200 });
}

/** Sends the head of the response. Returns the source of its body, if that is still to be written. */
function sendResponse(response: unknown): ChunkSource | undefined {
  if (!(response instanceof Response)) throw new TypeError('the handler returned no Response');
  const { status, headers: given, body } = readResponse(response);
  if (body?.isUsed)
    throw new TypeError('the body of the response was read before: return response.clone()');
  const { headers, content, source } = prepareBody(
    typeof given === 'string' ? given : encodeHeaders(given),
    body?.take(),
  );
  host.respond(status, headers, content, source !== undefined);
  return source;
}

async function handle(request: Request): Promise<void> {
  try {
    if (!isEvaluated && !isCheck) await (evaluation ?? program());
    const handler = isCheck ? respondToCheck : findHandler();
    if (!handler) throw new TypeError(NO_HANDLER);
    topLevelTimerId = readLastTimerId();
    responseSource = sendResponse(await handler(request, HANDLER_INFO));
    if (responseSource && hasClientLeft) discardBody(responseSource, describeDeparture());
    if (responseSource) await writeBody(OWN_EXCHANGE, responseSource);
  } catch (error) {
    try {
      printError(...(error instanceof Error ? [error] : ['Uncaught', error]));
    } finally {
      // The memory may not suffice to print the error.
      host.fail();
    }
  }
  responseSource = undefined;
  hasResponded = true;
}

export function start(method: string, url: string, headers: string, hasBody: boolean): void {
  beginPrinting();
  const body = hasBody ? new Body(new Exchange(OWN_EXCHANGE)) : null;
  const state: RequestState = {
    method,
    url,
    headers,
    body,
    redirect: 'follow',
    findSignal: findClientSignal,
  };
  handle(new Request(INTERNAL, state));
}

export function onAlarm(): void {
  runNextTimer();
}

export function onClientLeft(): void {
  hasClientLeft = true;
  client?.abort(describeDeparture());
  if (responseSource) discardBody(responseSource, describeDeparture());
}

export function onWritten(id: number, isOpen: boolean): void {
  // The invocation would end before the host reports the departure.
  if (id === OWN_EXCHANGE && !isOpen && !hasClientLeft) onClientLeft();
  finishWrite(id, isOpen);
}

export function settle(): [alarmMs: number | undefined, isHeld: boolean, watchesClient: boolean] {
  reportRejections();
  const alarmMs = measureNextDelay();
  let isHeld = awaitedCount > 0 || hasHoldingOperations();
  if (!isHeld && hasResponded && alarmMs !== undefined) {
    graceEndMs ??= elapsedMs() + TIMER_GRACE_MS;
    isHeld = hasTimeoutBy(graceEndMs);
  }
  return [alarmMs, isHeld, client !== undefined];
}

export function finish(): void {
  const timers = countTimersAfter(topLevelTimerId);
  if (timers > 0) {
    printError(
      `the invocation ended before ${timers} of its timers fired: clear them, or pass their work to EdgeRuntime.waitUntil`,
    );
  }
  if (awaitedCount > 0)
    printError(
      'a promise passed to EdgeRuntime.waitUntil was dropped: it waits for an event that cannot occur',
    );
}
