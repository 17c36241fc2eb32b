// The algorithms of Web Crypto, their parameters, and `CryptoKey`.

import { defineInterfaces, INTERNAL, isObject, requireInternal, toEnum } from '../web/idl.ts';
import type { KeyMaterial } from './primitives.ts';

export type KeyType = 'secret' | 'public' | 'private';

export interface AlgorithmKind {
  name: string;
  /** The `kty` of its keys. */
  keyType: 'oct' | 'RSA' | 'EC' | 'OKP';
  /** The allowed usages of its keys. A secret key has those of a private one. */
  privateUsages: string[];
  publicUsages: string[];
}

/** An algorithm with the parameters that a caller has given. */
export interface Algorithm {
  kind: AlgorithmKind;
  parameters: Record<string, unknown>;
}

export interface KeyAlgorithm {
  name: string;
  hash?: { name: string };
  length?: number;
  namedCurve?: string;
  modulusLength?: number;
  publicExponent?: Uint8Array;
}

export interface KeyState {
  kind: AlgorithmKind;
  type: KeyType;
  extractable: boolean;
  algorithm: KeyAlgorithm;
  usages: string[];
  material: KeyMaterial;
}

const USAGES = [
  'encrypt',
  'decrypt',
  'sign',
  'verify',
  'deriveKey',
  'deriveBits',
  'wrapKey',
  'unwrapKey',
];
const DERIVING = ['deriveKey', 'deriveBits'];
const WRAPPING = ['wrapKey', 'unwrapKey'];
const HASHES = ['SHA-1', 'SHA-256', 'SHA-384', 'SHA-512'];
export const NAMED_CURVES = ['P-256', 'P-384', 'P-521'];

const kinds = new Map<string, AlgorithmKind>();

function define(
  names: string[],
  keyType: AlgorithmKind['keyType'],
  privateUsages: string[],
  publicUsages: string[] = [],
): void {
  for (const name of names)
    kinds.set(name.toLowerCase(), { name, keyType, privateUsages, publicUsages });
}

define(['AES-GCM', 'AES-CBC', 'AES-CTR'], 'oct', ['encrypt', 'decrypt', ...WRAPPING]);
define(['AES-KW'], 'oct', WRAPPING);
define(['HMAC'], 'oct', ['sign', 'verify']);
define(['HKDF', 'PBKDF2'], 'oct', DERIVING);
define(['RSASSA-PKCS1-v1_5', 'RSA-PSS'], 'RSA', ['sign'], ['verify']);
define(['RSA-OAEP'], 'RSA', ['decrypt', 'unwrapKey'], ['encrypt', 'wrapKey']);
define(['ECDSA'], 'EC', ['sign'], ['verify']);
define(['ECDH'], 'EC', DERIVING);
define(['Ed25519'], 'OKP', ['sign'], ['verify']);
define(['X25519'], 'OKP', DERIVING);

export function fail(name: string, message: string): never {
  throw new DOMException(message, name);
}

export function readParameter(parameters: Record<string, unknown>, name: string): unknown {
  const value = parameters[name];
  if (value === undefined) throw new TypeError(`the algorithm needs the parameter "${name}"`);
  return value;
}

export function readInteger(parameters: Record<string, unknown>, name: string): number {
  const value = Math.trunc(Number(readParameter(parameters, name)));
  if (value >= 0 && value < 2 ** 32) return value;
  throw new TypeError(`the parameter "${name}" must be an unsigned integer`);
}

const toParameters = (given: unknown): Record<string, unknown> =>
  isObject(given) ? (given as Record<string, unknown>) : { name: `${given}` };

/** Reads an algorithm. With `usage`, it must support that operation. */
export function toAlgorithm(given: unknown, usage: string | undefined = undefined): Algorithm {
  const parameters = toParameters(given);
  const name = `${readParameter(parameters, 'name')}`;
  const kind =
    kinds.get(name.toLowerCase()) ??
    fail('NotSupportedError', `the algorithm ${name} is not supported`);
  if (usage && !kind.privateUsages.includes(usage) && !kind.publicUsages.includes(usage)) {
    fail('NotSupportedError', `${name} does not support ${usage}`);
  }
  return { kind, parameters };
}

/** The canonical name of a hash, such as `SHA-256`. */
export function toHash(given: unknown): string {
  const name = `${readParameter(toParameters(given), 'name')}`.toUpperCase();
  return HASHES.includes(name)
    ? name
    : fail('NotSupportedError', `the hash ${name} is not supported`);
}

/** The host's name of a hash, such as `sha256`. */
export const nameHash = (hash: string | undefined): string => (hash ? `sha${hash.slice(4)}` : '');

export function toUsages(given: Iterable<unknown>): string[] {
  const usages = [...given].map((usage) => toEnum('key usage', usage, USAGES));
  return USAGES.filter((usage) => usages.includes(usage));
}

export function checkUsages(name: string, usages: string[], allowed: string[]): void {
  const invalid = usages.find((usage) => !allowed.includes(usage));
  if (invalid) fail('SyntaxError', `this ${name} key cannot have the usage ${invalid}`);
}

export let readKeyState: (key: unknown) => KeyState;

export class CryptoKey {
  #state: KeyState;
  /** Copies, so that changing them has no effect. */
  #algorithm: KeyAlgorithm | undefined;
  #usages: string[] | undefined;

  static {
    readKeyState = (key) => {
      if (isObject(key) && #state in key) return key.#state;
      throw new TypeError('the key must be a CryptoKey');
    };
  }

  constructor(token: unknown, state: KeyState) {
    requireInternal(token);
    this.#state = state;
  }

  get type(): KeyType {
    return this.#state.type;
  }
  get extractable(): boolean {
    return this.#state.extractable;
  }
  get algorithm(): KeyAlgorithm {
    const { algorithm } = this.#state;
    this.#algorithm ??= algorithm.hash
      ? { ...algorithm, hash: { ...algorithm.hash } }
      : { ...algorithm };
    return this.#algorithm;
  }
  get usages(): string[] {
    this.#usages ??= [...this.#state.usages];
    return this.#usages;
  }
}

export function createKey(state: KeyState): CryptoKey {
  if (state.type !== 'public' && state.usages.length === 0)
    fail('SyntaxError', `a ${state.type} key needs a usage`);
  return new CryptoKey(INTERNAL, state);
}

defineInterfaces({ CryptoKey });
