// `Blob` and `File`.

import {
  type Bytes,
  concatBytes,
  copyBytes,
  decodeText,
  defineInterfaces,
  encodeText,
  isBufferSource,
  isObject,
  NO_BYTES,
  toDictionary,
  toEnum,
  toWellFormed,
} from './idl.ts';

/** The content of a blob, which must not be changed. */
export let readBlob: (blob: Blob) => Bytes;
/** Creates a blob that takes over `bytes`. */
export let createBlob: (bytes: Bytes, type: string) => Blob;

const toMediaType = (type: string): string => (/[^ -~]/.test(type) ? '' : type.toLowerCase());

function readPart(part: unknown): Bytes {
  if (part instanceof Blob) return readBlob(part);
  return isBufferSource(part) ? copyBytes(part) : encodeText(`${part}`);
}

/** Rounds a position as Web IDL's `[Clamp]` does, to the even integer at a tie. */
function toPosition(value: number): number {
  const rounded = Math.round(value);
  return rounded - value === 0.5 && rounded % 2 !== 0 ? rounded - 1 : rounded;
}

export class Blob {
  #bytes: Bytes = NO_BYTES;
  #type: string;

  static {
    readBlob = (blob) => blob.#bytes;
    createBlob = (bytes, type) => {
      const blob = new Blob(undefined, { type });
      blob.#bytes = bytes;
      return blob;
    };
  }

  constructor(
    parts: Iterable<unknown> | undefined = undefined,
    options: BlobPropertyBag | undefined = undefined,
  ) {
    if (parts !== undefined) {
      if (!isObject(parts)) throw new TypeError('the parts of a blob must be a list');
      const contents = [];
      for (const part of parts) contents.push(readPart(part));
      this.#bytes = contents.length === 1 ? contents[0] : concatBytes(contents);
    }
    const { endings = 'transparent', type = '' } = toDictionary(options);
    toEnum('endings', endings, ['transparent', 'native']);
    this.#type = toMediaType(`${type}`);
  }

  get size(): number {
    return this.#bytes.length;
  }
  get type(): string {
    return this.#type;
  }
  slice(start = 0, end = this.#bytes.length, type = ''): Blob {
    return createBlob(this.#bytes.subarray(toPosition(start), toPosition(end)), `${type}`);
  }
  stream(): ReadableStream<Bytes> {
    const bytes = this.#bytes;
    return new ReadableStream({
      type: 'bytes',
      start(controller) {
        if (bytes.length > 0) controller.enqueue(new Uint8Array(bytes));
        controller.close();
      },
    });
  }
  async text(): Promise<string> {
    return decodeText(this.#bytes);
  }
  async bytes(): Promise<Bytes> {
    return new Uint8Array(this.#bytes);
  }
  async arrayBuffer(): Promise<ArrayBuffer> {
    return new Uint8Array(this.#bytes).buffer;
  }
}

export class File extends Blob {
  #name: string;
  #lastModified: number;

  constructor(
    parts: Iterable<unknown>,
    name: string,
    options: FilePropertyBag | undefined = undefined,
  ) {
    if (parts === undefined || name === undefined)
      throw new TypeError('a file needs its parts and a name');
    super(parts, options);
    this.#name = toWellFormed(name);
    this.#lastModified = Math.trunc(Number(options?.lastModified ?? Date.now())) || 0;
  }

  get name(): string {
    return this.#name;
  }
  get lastModified(): number {
    return this.#lastModified;
  }
}

defineInterfaces({ Blob, File });
