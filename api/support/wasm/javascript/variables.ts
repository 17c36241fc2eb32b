// Environment variables. Each is read from the host by name, so that an image depends only on those
// that its top-level code has used.

import { variable, variableNames } from 'aerodb:functions/invocation';

/** What the function has set or, with `undefined`, deleted. */
const changed = new Map<string, string | undefined>();

const get = (name: string): string | undefined =>
  changed.has(name) ? changed.get(name) : variable(name);

function listNames(): string[] {
  const names = new Set([...variableNames(), ...changed.keys()]);
  return [...names].filter((name) => !changed.has(name) || changed.get(name) !== undefined);
}

/** `Deno.env`. */
export const denoVariables = {
  get: (name: string): string | undefined => get(`${name}`),
  has: (name: string): boolean => get(`${name}`) !== undefined,
  set: (name: string, value: string): void => void changed.set(`${name}`, `${value}`),
  delete: (name: string): void => void changed.set(`${name}`, undefined),
  toObject: (): object => Object.fromEntries(listNames().map((name) => [name, get(name)])),
};

const getProperty = (name: string | symbol): string | undefined =>
  typeof name === 'string' ? get(name) : undefined;

function setProperty(name: string | symbol, value: unknown): boolean {
  if (typeof name === 'string') changed.set(name, value === undefined ? undefined : `${value}`);
  return true;
}

/** `process.env`. */
export const processVariables: object = new Proxy(
  {},
  {
    get: (target, name) => getProperty(name) ?? Reflect.get(target, name),
    has: (target, name) => getProperty(name) !== undefined || name in target,
    set: (_, name, value) => setProperty(name, value),
    defineProperty: (_, name, { value }) => setProperty(name, value),
    deleteProperty: (_, name) => setProperty(name, undefined),
    ownKeys: listNames,
    getOwnPropertyDescriptor(_, name) {
      const value = getProperty(name);
      return value === undefined
        ? undefined
        : { value, writable: true, enumerable: true, configurable: true };
    },
  },
);
