// The engine's side of `aerodb:functions/exchanges`: promises for the operations of the host.

import * as host from 'aerodb:functions/exchanges';
import { type BodyContent, type ChunkSource, isWhole, readOnce, toBytes } from './body.ts';
import type { Bytes } from './idl.ts';

/** The exchange of the invocation's own request and response. */
export const OWN_EXCHANGE = 0;
const CHUNK_BYTES_MAX = 64 << 10;

export interface ResponseHead {
  status: number;
  reason: string;
  headers: string;
}

/** The exchanges that wait for a response or a chunk. */
const receiving = new Map<number, Exchange>();
const writing = new Map<number, (isOpen: boolean) => void>();
/** The exchanges whose bodies were closed while `writeBody` was running. */
const abortedBodies = new Set<number>();
let lastId = OWN_EXCHANGE;

/** The receiving side of an exchange: first the head of a response, and then the body. */
export class Exchange implements ChunkSource {
  readonly id: number;
  /** Whether the invocation continues after its response while this waits. */
  holdsInvocation = true;
  #waiter: PromiseWithResolvers<unknown> | undefined;
  #hasEnded = false;
  #failure: { reason: unknown } | undefined;

  constructor(id: number = ++lastId) {
    this.id = id;
  }

  /** Waits for the head of the response, once the request is sent. */
  receiveHead(): Promise<ResponseHead> {
    return this.#wait() as Promise<ResponseHead>;
  }

  read(): Promise<Bytes | null> {
    if (this.#failure) return Promise.reject(this.#failure.reason);
    if (this.#hasEnded) return Promise.resolve(null);
    if (this.#waiter) return this.#waiter.promise.then(() => this.read());
    host.read(this.id);
    return this.#wait() as Promise<Bytes | null>;
  }

  cancel(): void {
    if (!this.#hasEnded) host.cancel(this.id);
    this.deliver(null, true);
  }

  /** Makes the current and all later operations fail. */
  fail(reason: unknown): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#failure = { reason };
    host.cancel(this.id);
    this.#takeWaiter()?.reject(reason);
  }

  deliver(result: ResponseHead | Bytes | null, isLast: boolean): void {
    this.#hasEnded ||= isLast;
    this.#takeWaiter()?.resolve(result);
  }

  #wait(): Promise<unknown> {
    this.#waiter = Promise.withResolvers();
    receiving.set(this.id, this);
    return this.#waiter.promise;
  }

  #takeWaiter(): PromiseWithResolvers<unknown> | undefined {
    const waiter = this.#waiter;
    this.#waiter = undefined;
    receiving.delete(this.id);
    return waiter;
  }
}

/** The body of a message that is sent: small enough to go with the head, or written afterwards. */
export interface OutgoingBody {
  headers: string;
  content?: Bytes;
  source?: ChunkSource;
}

export function prepareBody(headers: string, body: BodyContent | undefined): OutgoingBody {
  if (body === undefined) return { headers };
  if (!isWhole(body)) return { headers, source: body };
  const content = toBytes(body);
  if (content.length <= CHUNK_BYTES_MAX) return { headers, content };
  const others = headers.replace(/^content-length:.*$/gm, '');
  return { headers: `${others}\ncontent-length:${content.length}`, source: readOnce(content) };
}

export function describeFailure(error: unknown): string {
  if (error instanceof Error) return `${error.name}: ${error.message}`;
  return typeof error === 'object' && error !== null ? 'an object was thrown' : String(error);
}

/** Cancels a body that nobody reads. */
export async function discardBody(source: ChunkSource, reason: unknown): Promise<void> {
  try {
    await source.cancel(reason);
  } catch {
    // It had already failed.
  }
}

/** Writes `source` as the body of the exchange `id`. Fails if the source does. */
export async function writeBody(id: number, source: ChunkSource): Promise<void> {
  try {
    for (let chunk = await source.read(); chunk; chunk = await source.read()) {
      for (let start = 0; start < chunk.length; start += CHUNK_BYTES_MAX) {
        if (abortedBodies.delete(id)) return;
        host.write(id, chunk.subarray(start, start + CHUNK_BYTES_MAX));
        if (!(await new Promise((resolve) => writing.set(id, resolve)))) {
          host.close(id, undefined);
          return await discardBody(
            source,
            new DOMException('The receiver has stopped reading', 'AbortError'),
          );
        }
      }
    }
    host.close(id, undefined);
  } catch (error) {
    host.close(id, describeFailure(error));
    throw error;
  }
}

/** Ends a body that is being written as incomplete. */
export function abortBody(id: number): void {
  abortedBodies.add(id);
  host.close(id, 'the request was aborted');
}

export function hasHoldingOperations(): boolean {
  if (writing.size > 0) return true;
  return receiving.size > 0 && receiving.values().some((exchange) => exchange.holdsInvocation);
}

export function onResponse(id: number, status: number, reason: string, headers: string): void {
  receiving.get(id)?.deliver({ status, reason, headers }, false);
}

export function onChunk(id: number, chunk: Bytes, isLast: boolean): void {
  receiving.get(id)?.deliver(chunk.length > 0 ? chunk : null, isLast);
}

export function onFailure(id: number, message: string): void {
  receiving.get(id)?.fail(new TypeError(message));
}

export function finishWrite(id: number, isOpen: boolean): void {
  const resolve = writing.get(id);
  writing.delete(id);
  resolve?.(isOpen);
}
