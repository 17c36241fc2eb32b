// The bodies of requests and responses. A body gets a stream only if a function asks for one, and
// bypasses it as long as nothing has read from it, because streams are slow in this engine.

import { Blob, createBlob, readBlob } from './blob.ts';
import { encodeForm, FormData, parseForm } from './form-data.ts';
import type { Headers } from './headers.ts';
import {
  type Bytes,
  concatBytes,
  copyBytes,
  decodeText,
  encodeText,
  isBufferSource,
  isObject,
  NO_BYTES,
} from './idl.ts';
import type { InspectedStream } from './streams.ts';

/** Content that arrives in chunks, which then belong to the reader. */
export interface ChunkSource {
  /** Returns `null` at the end. */
  read(): Promise<Bytes | null>;
  cancel(reason: unknown): void | Promise<void>;
}

/** Bytes may be shared with other bodies and blobs, and must not be changed. */
export type WholeContent = string | Bytes;
export type BodyContent = WholeContent | ChunkSource;

export const isWhole = (content: BodyContent): content is WholeContent =>
  typeof content === 'string' || content instanceof Uint8Array;
export const toBytes = (content: WholeContent): Bytes =>
  typeof content === 'string' ? encodeText(content) : content;

/** The content behind each stream that a body has created. */
const streamContents = new WeakMap<ReadableStream, BodyContent>();

export function readOnce(bytes: Bytes): ChunkSource {
  let rest = bytes.length > 0 ? bytes : null;
  return {
    async read() {
      const chunk = rest;
      rest = null;
      return chunk;
    },
    cancel() {},
  };
}

function createStream(content: BodyContent): ReadableStream {
  let source: ChunkSource | undefined = isWhole(content) ? undefined : content;
  const stream = new ReadableStream({
    type: 'bytes',
    async pull(controller) {
      // Enqueuing detaches a buffer.
      source ??= readOnce(new Uint8Array(toBytes(content as WholeContent)));
      const chunk = await source.read();
      if (chunk) {
        controller.enqueue(chunk);
      } else {
        controller.close();
        controller.byobRequest?.respond(0);
      }
    },
    cancel: (reason) => source?.cancel(reason),
  });
  streamContents.set(stream, content);
  return stream;
}

function readStream(reader: ReadableStreamDefaultReader): ChunkSource {
  return {
    async read() {
      const { done, value } = await reader.read();
      if (done) return null;
      if (value instanceof Uint8Array) return new Uint8Array(value);
      const error = new TypeError(
        `the stream of a body must yield Uint8Array chunks, not ${typeof value}`,
      );
      reader.cancel(error).catch(() => {});
      throw error;
    },
    cancel: (reason) => reader.cancel(reason),
  };
}

export class Body {
  /** Absent if the body was created from a stream of the function's own. */
  #content: BodyContent | undefined;
  #stream: InspectedStream | undefined;
  #isTaken = false;

  constructor(content: BodyContent | undefined, stream: ReadableStream | undefined = undefined) {
    this.#content = content;
    this.#stream = stream as InspectedStream | undefined;
  }

  get stream(): ReadableStream {
    if (!this.#stream) {
      this.#stream = createStream(
        this.#isTaken ? NO_BYTES : (this.#content ?? NO_BYTES),
      ) as InspectedStream;
      if (this.#isTaken) this.#lockStream(this.#stream);
    }
    return this.#stream;
  }

  get isUsed(): boolean {
    return this.#isTaken || Boolean(this.#stream?._disturbed);
  }

  /** Takes the content, which is possible once. */
  take(): BodyContent {
    this.#checkUsable();
    this.#isTaken = true;
    const content = this.#content;
    this.#content = undefined;
    if (!this.#stream) return content ?? NO_BYTES;
    const reader = this.#lockStream(this.#stream);
    return content ?? readStream(reader);
  }

  clone(): Body {
    this.#checkUsable();
    if (this.#content !== undefined && isWhole(this.#content)) return new Body(this.#content);
    const [own, other] = this.stream.tee();
    this.#content = undefined;
    this.#stream = own as InspectedStream;
    return new Body(undefined, other);
  }

  #checkUsable(): void {
    if (this.isUsed || this.#stream?.locked) throw new TypeError('Body already consumed.');
  }

  #lockStream(stream: InspectedStream): ReadableStreamDefaultReader {
    stream._disturbed = true;
    return stream.getReader();
  }
}

export interface ExtractedBody {
  body: Body;
  /** The default of `Content-Type`. */
  type?: string;
}

export function extractBody(init: unknown): ExtractedBody {
  if (typeof init === 'string') return { body: new Body(init), type: 'text/plain;charset=UTF-8' };
  if (init instanceof ReadableStream) {
    if (init.locked || (init as InspectedStream)._disturbed)
      throw new TypeError('ReadableStream is locked or disturbed');
    return { body: new Body(streamContents.get(init), init) };
  }
  if (isBufferSource(init)) return { body: new Body(copyBytes(init)) };
  if (init instanceof Blob) return { body: new Body(readBlob(init)), type: init.type || undefined };
  if (init instanceof URLSearchParams) {
    return { body: new Body(`${init}`), type: 'application/x-www-form-urlencoded;charset=UTF-8' };
  }
  if (init instanceof FormData) {
    const { bytes, type } = encodeForm(init);
    return { body: new Body(bytes), type };
  }
  if (isObject(init) && Symbol.asyncIterator in init) {
    const streams = ReadableStream as unknown as { from(iterable: object): ReadableStream };
    return { body: new Body(undefined, streams.from(init)) };
  }
  return extractBody(`${init}`);
}

/** Reads the whole content into bytes that belong to the caller. */
async function collectBytes(content: BodyContent): Promise<Bytes> {
  if (isWhole(content))
    return typeof content === 'string' ? encodeText(content) : new Uint8Array(content);
  const chunks: Bytes[] = [];
  for (let chunk = await content.read(); chunk; chunk = await content.read()) chunks.push(chunk);
  return chunks.length === 1 ? chunks[0] : concatBytes(chunks);
}

async function collectText(content: BodyContent): Promise<string> {
  if (typeof content === 'string' && content.charCodeAt(0) !== 0xfeff)
    return content.toWellFormed();
  return decodeText(isWhole(content) ? toBytes(content) : await collectBytes(content));
}

/** Adds the members that `Request` and `Response` share. */
export function defineBodyMembers<T extends { headers: Headers }>(
  type: { prototype: T },
  findBody: (message: T) => Body | null,
): void {
  const take = (message: T): BodyContent => findBody(message)?.take() ?? NO_BYTES;
  const readType = (message: T): string => message.headers.get('content-type') ?? '';
  const members: ThisType<T> & object = {
    get body(): ReadableStream | null {
      return findBody(this)?.stream ?? null;
    },
    get bodyUsed(): boolean {
      return findBody(this)?.isUsed ?? false;
    },
    async arrayBuffer(): Promise<ArrayBuffer> {
      return (await collectBytes(take(this))).buffer;
    },
    async blob(): Promise<Blob> {
      return createBlob(await collectBytes(take(this)), readType(this).replace(/\s*;\s*/g, ';'));
    },
    async bytes(): Promise<Bytes> {
      return await collectBytes(take(this));
    },
    async formData(): Promise<FormData> {
      return parseForm(await collectBytes(take(this)), readType(this));
    },
    async json(): Promise<unknown> {
      return JSON.parse(await collectText(take(this)));
    },
    async text(): Promise<string> {
      return await collectText(take(this));
    },
  };
  Object.defineProperties(type.prototype, Object.getOwnPropertyDescriptors(members));
}
