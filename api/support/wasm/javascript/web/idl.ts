// The conversions and the object layout that Web IDL prescribes.

export type Bytes = Uint8Array<ArrayBuffer>;

export const NO_BYTES: Bytes = new Uint8Array();
/** Passed to the constructors that only the runtime may call. */
export const INTERNAL = Symbol('internal');

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export const encodeText = (text: string): Bytes => encoder.encode(text);
export const decodeText = (bytes: Uint8Array): string => decoder.decode(bytes);

export function defineGlobal(name: string, value: unknown): void {
  Object.defineProperty(globalThis, name, {
    value,
    writable: true,
    configurable: true,
    enumerable: false,
  });
}

/** Makes classes global, with the tags and the enumerable members of interfaces. */
export function defineInterfaces(classes: Record<string, { prototype: object }>): void {
  for (const [name, type] of Object.entries(classes)) {
    // The bundler renames classes that shadow globals.
    Object.defineProperty(type, 'name', { value: name });
    for (const member of Object.getOwnPropertyNames(type.prototype)) {
      if (member !== 'constructor')
        Object.defineProperty(type.prototype, member, { enumerable: true });
    }
    Object.defineProperty(type.prototype, Symbol.toStringTag, { value: name, configurable: true });
    defineGlobal(name, type);
  }
}

export function requireInternal(token: unknown): void {
  if (token !== INTERNAL) throw new TypeError('Illegal constructor');
}

export const isObject = (value: unknown): value is object =>
  (typeof value === 'object' && value !== null) || typeof value === 'function';

export function toDictionary<T extends object>(value: T | null | undefined): Partial<T> {
  if (value === undefined || value === null) return {};
  if (!isObject(value)) throw new TypeError('the options must be an object');
  return value;
}

export function toEnum<T extends string>(name: string, value: unknown, allowed: readonly T[]): T {
  const text = `${value}` as T;
  if (allowed.includes(text)) return text;
  throw new TypeError(`invalid ${name} "${text}": expected one of ${allowed.join(', ')}`);
}

export const toWellFormed = (value: unknown): string => `${value}`.toWellFormed();

export const isBufferSource = (value: unknown): value is BufferSource =>
  ArrayBuffer.isView(value) || value instanceof ArrayBuffer;

/** The bytes of a buffer or a view, without copying them. */
export function viewBytes(source: unknown): Bytes {
  if (!isBufferSource(source)) throw new TypeError('expected an ArrayBuffer or a view of one');
  // No view can be created of a detached buffer.
  if (source.byteLength === 0) return new Uint8Array();
  if (!ArrayBuffer.isView(source)) return new Uint8Array(source);
  return new Uint8Array(source.buffer, source.byteOffset, source.byteLength);
}

export const copyBytes = (source: unknown): Bytes => new Uint8Array(viewBytes(source));

export function concatBytes(parts: readonly ArrayLike<number>[]): Bytes {
  let length = 0;
  for (const part of parts) length += part.length;
  const all = new Uint8Array(length);
  let position = 0;
  for (const part of parts) {
    all.set(part, position);
    position += part.length;
  }
  return all;
}

/** Adds `entries`, `keys`, `values` and `forEach`, which see changes made while they run. */
export function definePairIteration<T extends object>(
  type: { prototype: T },
  listPairs: (object: T) => readonly (readonly [string, unknown])[],
): void {
  function* iterate(object: T, select: (pair: readonly [string, unknown]) => unknown): Generator {
    for (let position = 0; position < listPairs(object).length; position += 1) {
      yield select(listPairs(object)[position]);
    }
  }
  const members = {
    entries(this: T): Generator {
      return iterate(this, (pair) => [pair[0], pair[1]]);
    },
    keys(this: T): Generator {
      return iterate(this, (pair) => pair[0]);
    },
    values(this: T): Generator {
      return iterate(this, (pair) => pair[1]);
    },
    forEach(
      this: T,
      visit: (value: unknown, name: string, object: T) => void,
      self?: unknown,
    ): void {
      if (typeof visit !== 'function') throw new TypeError('forEach takes a function');
      for (let position = 0; position < listPairs(this).length; position += 1) {
        const pair = listPairs(this)[position];
        visit.call(self, pair[1], pair[0], this);
      }
    },
  };
  Object.assign(type.prototype, members);
  Object.defineProperty(type.prototype, Symbol.iterator, {
    value: members.entries,
    writable: true,
    configurable: true,
  });
}
