// Defines the Web APIs. The engine's own URL parser, text codecs, base64 and `structuredClone` stay.

import './regexp.ts';
// The streams look for `AbortController` when they are loaded.
import './abort.ts';
import './streams.ts';
import './fetch.ts';
import './performance.ts';
import '../crypto/subtle.ts';
import { defineGlobal, defineInterfaces } from './idl.ts';

/** supabase-js and others look for it as soon as they are loaded, and need it only for channels. */
class WebSocket {
  static CONNECTING = 0;
  static OPEN = 1;
  static CLOSING = 2;
  static CLOSED = 3;

  constructor() {
    throw new Error('functions have no WebSockets: use fetch, or subscribe in the app');
  }
}

/** Packages test for it. A function has one thread, so an ordinary buffer behaves the same. */
class SingleThreadBuffer extends ArrayBuffer {}

function parseUrl(url: string, base: string | undefined = undefined): URL | null {
  try {
    return new URL(url, base);
  } catch {
    return null;
  }
}

/** Makes `atob` or `btoa` throw the error of the standard. */
function nameCharacterErrors(name: 'atob' | 'btoa'): void {
  const convert = globalThis[name];
  defineGlobal(name, (text: string): string => {
    const input = `${text}`;
    try {
      return convert(input);
    } catch (error) {
      // The engine throws a string when it runs out of memory.
      throw error instanceof Error
        ? new DOMException(error.message, 'InvalidCharacterError')
        : error;
    }
  });
}

defineGlobal('WebSocket', WebSocket);
defineInterfaces({ SharedArrayBuffer: SingleThreadBuffer });
defineGlobal('navigator', {
  userAgent: 'AeroDB',
  language: 'en',
  languages: ['en'],
  onLine: true,
  hardwareConcurrency: 1,
});
nameCharacterErrors('atob');
nameCharacterErrors('btoa');
Object.assign(URL, {
  parse: parseUrl,
  canParse: (url: string, base: string | undefined = undefined): boolean =>
    parseUrl(url, base) !== null,
});
// These belong to the engine's own `fetch`, which is not used.
for (const name of ['createObjectURL', 'revokeObjectURL']) Reflect.deleteProperty(URL, name);
for (const name of ['location', 'MultipartFormData', 'WorkerLocation'])
  Reflect.deleteProperty(globalThis, name);
