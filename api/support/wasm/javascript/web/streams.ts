// The Streams standard, and the streams of the Encoding standard. The engine's own streams are
// incomplete, and some uses of them trap.

import * as standard from 'web-streams-polyfill';
import { type Bytes, defineGlobal, defineInterfaces, encodeText, viewBytes } from './idl.ts';

for (const [name, type] of Object.entries(standard)) defineGlobal(name, type);

/** The standard's internal slot that tells whether anything has read from a stream. */
export interface InspectedStream extends ReadableStream {
  _disturbed: boolean;
}

/** A stream that has a `TransformStream`, without being one. */
export class TransformingPair<I, O> {
  #stream: TransformStream<I, O>;

  constructor(transformer: Transformer<I, O>) {
    this.#stream = new TransformStream(transformer);
  }

  get readable(): ReadableStream<O> {
    return this.#stream.readable;
  }
  get writable(): WritableStream<I> {
    return this.#stream.writable;
  }
}

class TextDecoderStream extends TransformingPair<BufferSource, string> {
  #decoder: TextDecoder;

  constructor(
    label: string | undefined = undefined,
    options: TextDecoderOptions | undefined = undefined,
  ) {
    const decoder = new TextDecoder(label, options);
    const send = (text: string, to: TransformStreamDefaultController<string>): void => {
      if (text) to.enqueue(text);
    };
    super({
      transform: (chunk, to) => send(decoder.decode(viewBytes(chunk), { stream: true }), to),
      flush: (to) => send(decoder.decode(), to),
    });
    this.#decoder = decoder;
  }

  get encoding(): string {
    return this.#decoder.encoding;
  }
  get fatal(): boolean {
    return this.#decoder.fatal;
  }
  get ignoreBOM(): boolean {
    return this.#decoder.ignoreBOM;
  }
}

class TextEncoderStream extends TransformingPair<string, Bytes> {
  constructor() {
    // A chunk can end between the two halves of a surrogate pair.
    let unfinished = '';
    super({
      transform(chunk, to) {
        const text = `${unfinished}${chunk}`;
        const isSplit = (text.charCodeAt(text.length - 1) & 0xfc00) === 0xd800;
        unfinished = isSplit ? text.slice(-1) : '';
        if (text.length > unfinished.length)
          to.enqueue(encodeText(isSplit ? text.slice(0, -1) : text));
      },
      flush(to) {
        if (unfinished) to.enqueue(encodeText(unfinished));
      },
    });
  }

  get encoding(): string {
    return 'utf-8';
  }
}

defineInterfaces({ TextDecoderStream, TextEncoderStream });
