// `Headers`. Received headers are parsed only when they are first used.

import { defineInterfaces, definePairIteration, INTERNAL, isObject } from './idl.ts';

type HeaderPair = [name: string, value: string];

export const TOKEN = /^[!#$%&'*+\-.^_`|~0-9A-Za-z]+$/;
/** Finds what makes a value invalid, or in need of trimming. */
const UNUSUAL_VALUE = /^[\t ]|[^\t -\xff]|[\t ]$/;

function toName(given: unknown): string {
  const name = `${given}`;
  if (!TOKEN.test(name)) throw new TypeError(`Invalid header name: ${JSON.stringify(name)}`);
  return name.toLowerCase();
}

function toValue(name: string, given: unknown): string {
  const text = `${given}`;
  if (!UNUSUAL_VALUE.test(text)) return text;
  const value = text.replace(/^[\t\n\r ]+|[\t\n\r ]+$/g, '');
  // The value may be a credential, so the message omits it.
  if (/[\0\n\r\u0100-\uffff]/.test(value)) {
    throw new TypeError(
      `Invalid value of the header "${name}": it must be one line of Latin-1 characters`,
    );
  }
  return value;
}

/** Creates headers from the host's lines of `name:value`. */
export let decodeHeaders: (lines: string, isImmutable: boolean) => Headers;
export let encodeHeaders: (headers: Headers) => string;
export let cloneHeaders: (headers: Headers) => Headers;

export class Headers {
  #unparsed = '';
  #pairs: HeaderPair[] = [];
  #sorted: HeaderPair[] | undefined;
  #isImmutable = false;

  static {
    decodeHeaders = (lines, isImmutable) => {
      const headers = new Headers(INTERNAL);
      headers.#unparsed = lines;
      headers.#isImmutable = isImmutable;
      return headers;
    };
    encodeHeaders = (headers) => {
      const pairs = headers.#list();
      let lines = '';
      for (let at = 0; at < pairs.length; at += 1)
        lines += `${at > 0 ? '\n' : ''}${pairs[at][0]}:${pairs[at][1]}`;
      return lines;
    };
    cloneHeaders = (headers) => decodeHeaders(encodeHeaders(headers), headers.#isImmutable);
    definePairIteration(Headers, (headers) => headers.#sort());
  }

  constructor(init: unknown = undefined) {
    if (init === undefined || init === INTERNAL) return;
    if (!isObject(init)) throw new TypeError('headers must be an object or a list of pairs');
    const iterate = (init as Iterable<unknown>)[Symbol.iterator];
    if (#pairs in init && iterate === ownIterator) {
      this.#pairs = init.#list().slice();
    } else if (iterate === undefined || iterate === null) {
      const names = Object.keys(init);
      for (let at = 0; at < names.length; at += 1)
        this.#append(names[at], Reflect.get(init, names[at]));
    } else {
      for (const item of init as Iterable<unknown>) {
        const pair = isObject(item) ? [...(item as Iterable<unknown>)] : [];
        if (pair.length !== 2)
          throw new TypeError('each header must be a pair of a name and a value');
        this.#append(pair[0], pair[1]);
      }
    }
  }

  append(name: string, value: string): void {
    this.#append(name, value);
  }

  set(given: string, value: string): void {
    const name = toName(given);
    const pair: HeaderPair = [name, toValue(name, value)];
    this.#remove(name);
    this.#pairs.push(pair);
  }

  delete(name: string): void {
    this.#remove(toName(name));
  }

  get(name: string): string | null {
    const values = this.#findValues(toName(name));
    return values.length > 0 ? values.join(', ') : null;
  }

  getSetCookie(): string[] {
    return this.#findValues('set-cookie');
  }

  has(name: string): boolean {
    return this.#findValues(toName(name)).length > 0;
  }

  #list(): HeaderPair[] {
    if (this.#unparsed) {
      const lines = this.#unparsed.split('\n');
      this.#unparsed = '';
      for (let at = 0; at < lines.length; at += 1) {
        const colon = lines[at].indexOf(':');
        this.#pairs.push([lines[at].slice(0, colon), lines[at].slice(colon + 1)]);
      }
    }
    return this.#pairs;
  }

  #findValues(name: string): string[] {
    const pairs = this.#list();
    const values = [];
    for (let at = 0; at < pairs.length; at += 1)
      if (pairs[at][0] === name) values.push(pairs[at][1]);
    return values;
  }

  #change(): HeaderPair[] {
    if (this.#isImmutable) throw new TypeError('Headers are immutable.');
    this.#sorted = undefined;
    return this.#list();
  }

  #append(given: unknown, value: unknown): void {
    const name = toName(given);
    const pair: HeaderPair = [name, toValue(name, value)];
    this.#change().push(pair);
  }

  #remove(name: string): void {
    const pairs = this.#change();
    for (let at = pairs.length - 1; at >= 0; at -= 1)
      if (pairs[at][0] === name) pairs.splice(at, 1);
  }

  /** Sorted by name, with the values of each name but `set-cookie` combined. */
  #sort(): HeaderPair[] {
    if (this.#sorted) return this.#sorted;
    const sorted: HeaderPair[] = [];
    for (const [name, value] of this.#list().toSorted((a, b) =>
      a[0] < b[0] ? -1 : Number(a[0] > b[0]),
    )) {
      const last = sorted.at(-1);
      if (last?.[0] === name && name !== 'set-cookie') last[1] += `, ${value}`;
      else sorted.push([name, value]);
    }
    this.#sorted = sorted;
    return sorted;
  }
}

const ownIterator: unknown = Reflect.get(Headers.prototype, Symbol.iterator);

defineInterfaces({ Headers });
