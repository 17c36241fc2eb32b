// Gives `Buffer` the engine's native codecs and `base64url`. The package converts byte by byte.

import { type Bytes, encodeText } from '../web/idl.ts';

interface BufferCodec {
  encode(text: string): Bytes;
  decode(bytes: Uint8Array): string;
}

/** The parts of the package's class that are replaced. */
interface BufferClass {
  from(value: unknown, ...rest: unknown[]): Uint8Array;
  byteLength(value: unknown, encoding?: unknown): number;
  isEncoding(encoding: unknown): boolean;
  copyBytesFrom?(view: Uint8Array, offset?: number, length?: number): Uint8Array;
  prototype: {
    toString(this: Uint8Array, encoding?: unknown, start?: number, end?: number): string;
    write(this: Uint8Array, text: string, ...rest: unknown[]): number;
  };
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Accepts both alphabets, and skips other characters, as Node.js does. */
function parseBase64(text: string): Bytes {
  const standard = text.replaceAll('-', '+').replaceAll('_', '/');
  try {
    return Uint8Array.fromBase64(standard);
  } catch {
    const digits = standard.split('=')[0].replace(/[^A-Za-z0-9+/]/g, '');
    return Uint8Array.fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits);
  }
}

function parseHex(text: string): Bytes {
  const invalid = text.search(/[^\da-f]/i);
  return Uint8Array.fromHex(text.slice(0, (invalid < 0 ? text.length : invalid) & ~1));
}

const keepLowBytes = (text: string): string =>
  text.replace(/[\u0100-\uffff]/g, (character) =>
    String.fromCharCode(character.charCodeAt(0) & 0xff),
  );

const utf8: BufferCodec = { encode: encodeText, decode: (bytes) => decoder.decode(bytes) };
const latin1: BufferCodec = {
  encode: (text) => Uint8Array.fromBase64(btoa(keepLowBytes(text))),
  decode: (bytes) => atob(bytes.toBase64()),
};
const CODECS = new Map<unknown, BufferCodec>([
  ['utf8', utf8],
  ['utf-8', utf8],
  ['latin1', latin1],
  ['binary', latin1],
  ['hex', { encode: parseHex, decode: (bytes) => bytes.toHex() }],
  ['base64', { encode: parseBase64, decode: (bytes) => bytes.toBase64() }],
  [
    'base64url',
    {
      encode: parseBase64,
      decode: (bytes) => bytes.toBase64({ alphabet: 'base64url', omitPadding: true }),
    },
  ],
]);

const findCodec = (encoding: unknown): BufferCodec | undefined =>
  typeof encoding === 'string' && encoding ? CODECS.get(encoding.toLowerCase()) : utf8;

export function addNativeCodecs(type: BufferClass): BufferClass {
  const { byteLength, from, isEncoding } = type;
  const { toString: toText, write } = type.prototype;
  type.isEncoding = (encoding) =>
    CODECS.has(String(encoding).toLowerCase()) || isEncoding(encoding);
  type.byteLength = (value, encoding) => {
    const codec = typeof value === 'string' ? findCodec(encoding) : undefined;
    return codec ? codec.encode(value as string).length : byteLength(value, encoding);
  };
  type.from = (value, ...rest) => {
    const codec = typeof value === 'string' ? findCodec(rest[0]) : undefined;
    return codec
      ? Object.setPrototypeOf(codec.encode(value as string), type.prototype)
      : from(value, ...rest);
  };
  type.prototype.toString = function (encoding, start = 0, end = Number.POSITIVE_INFINITY) {
    const codec = findCodec(encoding);
    if (!codec) return toText.call(this, encoding, start, end);
    const first = Math.min(Math.max(Math.trunc(start) || 0, 0), this.length);
    const length = Math.max(Math.min(Math.trunc(end) || 0, this.length) - first, 0);
    return codec.decode(new Uint8Array(this.buffer, this.byteOffset + first, length));
  };
  type.prototype.write = function (text, ...rest) {
    const [offset = 0, length = this.length] = rest.filter((it) => typeof it === 'number');
    const encoding = rest.find((it) => typeof it === 'string');
    const bytes = findCodec(encoding)?.encode(text);
    // The package knows where to cut what does not fit.
    if (!bytes || offset < 0 || bytes.length > Math.min(length, this.length - offset)) {
      return write.call(this, text, ...rest.map((it) => (it === 'base64url' ? 'base64' : it)));
    }
    this.set(bytes, offset);
    return bytes.length;
  };
  type.copyBytesFrom ??= (view, offset = 0, length = view.length - offset) => {
    const part = view.subarray(offset, offset + length);
    return from(new Uint8Array(part.buffer, part.byteOffset, part.byteLength));
  };
  return type;
}
