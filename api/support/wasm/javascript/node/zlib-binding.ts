// zlib's C interface on the host's codecs, for the package that implements `node:zlib`.

import { Codec } from '../web/compression.ts';
import type { Bytes } from '../web/idl.ts';

const Z_NO_FLUSH = 0;
const Z_FINISH = 4;
const Z_OK = 0;
const Z_STREAM_END = 1;
const Z_DATA_ERROR = -3;
const DEFAULT_LEVEL = 6;
const GZIP_MAGIC = 0x1f;

interface StreamState {
  /** `undefined` if the first byte tells it. */
  format: string | undefined;
  level: number | undefined;
  codec?: Codec;
  outputs?: Iterator<Bytes, void>;
  /** Output for which the caller had no room. */
  rest?: Uint8Array;
  isFlushed?: boolean;
}

interface ZlibStream {
  input: Uint8Array;
  next_in: number;
  avail_in: number;
  output: Uint8Array;
  next_out: number;
  avail_out: number;
  msg: string;
  state: StreamState;
}

/** zlib encodes the format in the window size. */
function findFormat(windowBits: number): string | undefined {
  if (windowBits < 0) return 'deflate-raw';
  if (windowBits < 16) return 'deflate';
  return windowBits < 32 ? 'gzip' : undefined;
}

/** Copies pending output to the caller's buffer. Returns whether there is none left. */
function emitOutput(stream: ZlibStream): boolean {
  const { state } = stream;
  for (;;) {
    const pending = state.rest ?? state.outputs?.next().value;
    if (!pending) return true;
    const length = Math.min(pending.length, stream.avail_out);
    stream.output.set(pending.subarray(0, length), stream.next_out);
    stream.next_out += length;
    stream.avail_out -= length;
    state.rest = length < pending.length ? pending.subarray(length) : undefined;
    if (state.rest) return false;
  }
}

function advance(stream: ZlibStream, flush: number): number {
  const { state } = stream;
  while (emitOutput(stream)) {
    const { buffer, byteOffset } = stream.input;
    const input = new Uint8Array(buffer, byteOffset + stream.next_in, stream.avail_in);
    state.format ??= input.length > 0 ? (input[0] === GZIP_MAGIC ? 'gzip' : 'deflate') : undefined;
    if (!state.format) return Z_OK;
    state.codec ??= new Codec(state.format, state.level);
    const { codec } = state;
    if (codec.hasEnded) {
      stream.next_in -= codec.surplusBytes;
      stream.avail_in += codec.surplusBytes;
      codec.surplusBytes = 0;
      return Z_STREAM_END;
    }
    if (input.length > 0) {
      state.outputs = codec.push(input);
      state.isFlushed = false;
      stream.next_in += input.length;
      stream.avail_in = 0;
    } else if (flush === Z_FINISH || (flush !== Z_NO_FLUSH && !state.isFlushed)) {
      state.outputs = codec.drain(flush === Z_FINISH);
      state.isFlushed = true;
    } else {
      break;
    }
  }
  return Z_OK;
}

function run(stream: ZlibStream, flush: number): number {
  try {
    return advance(stream, flush);
  } catch (error) {
    stream.msg = error instanceof Error ? error.message : String(error);
    return Z_DATA_ERROR;
  }
}

function reset(stream: ZlibStream): number {
  const { codec, format, level } = stream.state;
  codec?.close();
  stream.state = { format, level };
  return Z_OK;
}

function refuseDictionary(): never {
  throw new TypeError('the dictionary option of zlib is not supported');
}

export function deflateInit2(
  stream: ZlibStream,
  level: number,
  _method: number,
  windowBits: number,
): number {
  stream.state = { format: findFormat(windowBits), level: level < 0 ? DEFAULT_LEVEL : level };
  return Z_OK;
}

export function inflateInit2(stream: ZlibStream, windowBits: number): number {
  stream.state = { format: findFormat(windowBits), level: undefined };
  return Z_OK;
}

export {
  refuseDictionary as deflateSetDictionary,
  refuseDictionary as inflateSetDictionary,
  reset as deflateEnd,
  reset as deflateReset,
  reset as inflateEnd,
  reset as inflateReset,
  run as deflate,
  run as inflate,
};
