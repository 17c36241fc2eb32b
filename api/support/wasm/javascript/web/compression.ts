// `CompressionStream` and `DecompressionStream`, and the host's codecs behind them.

import { closeCodec, drainCodec, feedCodec, openCodec } from 'aerodb:functions/compression';
import { type Bytes, defineInterfaces, toEnum, viewBytes } from './idl.ts';
import { TransformingPair } from './streams.ts';

/** The input and the output of one step on the host. */
const STEP_BYTES_MAX = 64 << 10;
const DEFAULT_LEVEL = 6;
const ENCODED_FORMATS = ['gzip', 'deflate', 'deflate-raw'];

export class Codec {
  #id: number;
  /** Whether the compressed data, or the compressed output, is complete. */
  hasEnded = false;
  /** How many bytes of the last input follow the end of the compressed data. */
  surplusBytes = 0;

  /** With a `level`, it compresses. */
  constructor(format: string, level: number | undefined) {
    this.#id = openCodec(format, level);
  }

  *push(input: Uint8Array): Generator<Bytes, void> {
    let position = 0;
    let hasMoreOutput = false;
    while (!this.hasEnded && (position < input.length || hasMoreOutput)) {
      const [consumed, output, hasEnded] = feedCodec(
        this.#id,
        input.subarray(position, position + STEP_BYTES_MAX),
      );
      position += consumed;
      hasMoreOutput = output.length === STEP_BYTES_MAX;
      if (hasEnded) this.close();
      if (output.length > 0) yield output;
    }
    this.surplusBytes = input.length - position;
  }

  /** Flushes the output, or finishes it. Finishing fails if compressed input is incomplete. */
  *drain(finishes: boolean): Generator<Bytes, void> {
    for (let isDone = this.hasEnded; !isDone;) {
      const [output, isLast] = drainCodec(this.#id, finishes);
      if (!isLast && output.length === 0) throw new TypeError('the compressed data is incomplete');
      isDone = isLast;
      if (isDone && finishes) this.close();
      if (output.length > 0) yield output;
    }
  }

  close(): void {
    if (!this.hasEnded) closeCodec(this.#id);
    this.hasEnded = true;
  }
}

function transformBy(codec: Codec): Transformer<BufferSource, Bytes> & { cancel(): void } {
  return {
    transform(chunk, to) {
      for (const output of codec.push(viewBytes(chunk))) to.enqueue(output);
      if (codec.surplusBytes > 0) throw new TypeError('other data follows the compressed data');
    },
    flush(to) {
      for (const output of codec.drain(true)) to.enqueue(output);
    },
    cancel: () => codec.close(),
  };
}

class CompressionStream extends TransformingPair<BufferSource, Bytes> {
  constructor(format: string) {
    super(transformBy(new Codec(toEnum('format', format, ENCODED_FORMATS), DEFAULT_LEVEL)));
  }
}

class DecompressionStream extends TransformingPair<BufferSource, Bytes> {
  constructor(format: string) {
    super(
      transformBy(new Codec(toEnum('format', format, [...ENCODED_FORMATS, 'brotli']), undefined)),
    );
  }
}

defineInterfaces({ CompressionStream, DecompressionStream });
