// `crypto.subtle`. The host does the computations.

import * as host from 'aerodb:functions/cryptography';
import { encryptRsa, sign } from 'aerodb:functions/randomized';
import { toBytes } from '../keys.js';
import {
  type Bytes,
  decodeText,
  defineInterfaces,
  encodeText,
  INTERNAL,
  NO_BYTES,
  requireInternal,
  viewBytes,
} from '../web/idl.ts';
import {
  type Algorithm,
  type CryptoKey,
  fail,
  type KeyState,
  nameHash,
  readInteger,
  readKeyState,
  readParameter,
  toAlgorithm,
  toHash,
  toUsages,
} from './algorithms.ts';
import { chooseSecretBits, exportKey, generateKey, importKey, toFormat } from './key-formats.ts';
import { applyCtr, applyPaddedCbc, areEqual, deriveByHkdf, listKeyParts } from './primitives.ts';

/** The state of a key that may be used in this way. */
function useKey(key: unknown, { kind }: Algorithm, usage: string): KeyState {
  const state = readKeyState(key);
  if (state.kind !== kind || !state.usages.includes(usage))
    fail('InvalidAccessError', `the key cannot ${usage} with ${kind.name}`);
  return state;
}

function operate<T>(compute: () => T): T {
  try {
    return compute();
  } catch (error) {
    // The engine throws a string when it runs out of memory.
    if (!(error instanceof Error)) throw error;
    return fail('OperationError', error.message);
  }
}

const readBytes = (parameters: Record<string, unknown>, name: string): Bytes =>
  viewBytes(readParameter(parameters, name));
const readOptionalBytes = (parameters: Record<string, unknown>, name: string): Bytes =>
  viewBytes(parameters[name] ?? NO_BYTES);

function applyCipher(algorithm: Algorithm, key: unknown, usage: string, data: Bytes): Bytes {
  const { kind, parameters } = algorithm;
  const encrypts = usage === 'encrypt' || usage === 'wrapKey';
  const state = useKey(key, algorithm, usage);
  if (kind.name === 'RSA-OAEP') {
    const label = readOptionalBytes(parameters, 'label');
    const parts = listKeyParts(state.material, !encrypts);
    return operate(() =>
      (encrypts ? encryptRsa : host.decryptRsa)(
        nameHash(state.algorithm.hash?.name),
        parts,
        label,
        data,
      ),
    );
  }
  const secret = toBytes(state.material.k);
  if (kind.name === 'AES-KW')
    return operate(() => host.aes('kw', encrypts, secret, NO_BYTES, NO_BYTES, 0, data));
  if (kind.name === 'AES-CTR') {
    const counter = readBytes(parameters, 'counter');
    const bits = readInteger(parameters, 'length');
    if (bits < 1 || bits > 128)
      fail('OperationError', 'the length of the counter must be 1 to 128 bits');
    return operate(() => applyCtr(secret, counter, bits, data));
  }
  const iv = readBytes(parameters, 'iv');
  if (kind.name === 'AES-CBC') return operate(() => applyPaddedCbc(encrypts, secret, iv, data));
  const additional = readOptionalBytes(parameters, 'additionalData');
  const tagBits = parameters.tagLength === undefined ? 128 : readInteger(parameters, 'tagLength');
  return operate(() =>
    host.aes('gcm', encrypts, secret, iv, additional, tagBits % 8 === 0 ? tagBits / 8 : 0, data),
  );
}

/** The scheme, the hash and the salt length of a signature, as the host takes them. */
function describeSignature(
  { kind, parameters }: Algorithm,
  { algorithm }: KeyState,
): [string, string, number | undefined] {
  const hash =
    kind.name === 'ECDSA' ? toHash(readParameter(parameters, 'hash')) : algorithm.hash?.name;
  const saltBytes = kind.name === 'RSA-PSS' ? readInteger(parameters, 'saltLength') : undefined;
  return [algorithm.namedCurve ?? kind.name, nameHash(hash), saltBytes];
}

function agreeOnSecret(
  { kind, parameters }: Algorithm,
  { material }: KeyState,
  bits: number | null,
): Bytes {
  const other = readKeyState(readParameter(parameters, 'public'));
  if (other.type !== 'public' || other.kind !== kind || other.material.crv !== material.crv) {
    fail('InvalidAccessError', `the other key must be a public ${kind.name} key of the same curve`);
  }
  const secret = operate(() =>
    host.agree(material.crv, toBytes(material.d), listKeyParts(other.material, false)[0]),
  );
  if (bits === null) return secret;
  if (bits > secret.length * 8)
    fail('OperationError', `${material.crv} yields at most ${secret.length * 8} bits`);
  const kept = secret.slice(0, Math.ceil(bits / 8));
  if (bits % 8 !== 0) kept[kept.length - 1] &= 0xff << (8 - (bits % 8));
  return kept;
}

function deriveSecret(
  algorithm: Algorithm,
  key: unknown,
  usage: string,
  bits: number | null,
): Bytes {
  const { kind, parameters } = algorithm;
  if (kind.keyType !== 'oct') return agreeOnSecret(algorithm, useKey(key, algorithm, usage), bits);
  const hash = nameHash(toHash(readParameter(parameters, 'hash')));
  const salt = readBytes(parameters, 'salt');
  const work =
    kind.name === 'HKDF' ? readBytes(parameters, 'info') : readInteger(parameters, 'iterations');
  const secret = toBytes(useKey(key, algorithm, usage).material.k);
  if (bits === null || bits % 8 !== 0)
    fail('OperationError', `${kind.name} needs a length in bits that is a multiple of 8`);
  return operate(() =>
    typeof work === 'number'
      ? host.pbkdf2(hash, secret, salt, work, bits / 8)
      : deriveByHkdf(hash, secret, salt, work, bits / 8),
  );
}

class SubtleCrypto {
  constructor(token: unknown) {
    requireInternal(token);
  }

  async digest(algorithm: unknown, data: unknown): Promise<ArrayBuffer> {
    return host.digest(nameHash(toHash(algorithm)), undefined, viewBytes(data)).buffer;
  }

  async encrypt(algorithm: unknown, key: unknown, data: unknown): Promise<ArrayBuffer> {
    return applyCipher(toAlgorithm(algorithm, 'encrypt'), key, 'encrypt', viewBytes(data)).buffer;
  }

  async decrypt(algorithm: unknown, key: unknown, data: unknown): Promise<ArrayBuffer> {
    return applyCipher(toAlgorithm(algorithm, 'decrypt'), key, 'decrypt', viewBytes(data)).buffer;
  }

  async sign(given: unknown, key: unknown, data: unknown): Promise<ArrayBuffer> {
    const algorithm = toAlgorithm(given, 'sign');
    const bytes = viewBytes(data);
    const state = useKey(key, algorithm, 'sign');
    const [scheme, hash, saltBytes] = describeSignature(algorithm, state);
    if (scheme === 'HMAC') return host.digest(hash, toBytes(state.material.k), bytes).buffer;
    return operate(() => sign(scheme, hash, saltBytes, listKeyParts(state.material, true), bytes))
      .buffer;
  }

  async verify(given: unknown, key: unknown, signature: unknown, data: unknown): Promise<boolean> {
    const algorithm = toAlgorithm(given, 'verify');
    const expected = viewBytes(signature);
    const bytes = viewBytes(data);
    const state = useKey(key, algorithm, 'verify');
    const [scheme, hash, saltBytes] = describeSignature(algorithm, state);
    if (scheme === 'HMAC')
      return areEqual(host.digest(hash, toBytes(state.material.k), bytes), expected);
    return operate(() =>
      host.verify(scheme, hash, saltBytes, listKeyParts(state.material, false), bytes, expected),
    );
  }

  async generateKey(
    algorithm: unknown,
    extractable: unknown,
    usages: Iterable<unknown>,
  ): Promise<object> {
    return generateKey(toAlgorithm(algorithm), Boolean(extractable), toUsages(usages));
  }

  async importKey(
    format: unknown,
    data: unknown,
    algorithm: unknown,
    extractable: unknown,
    usages: Iterable<unknown>,
  ): Promise<CryptoKey> {
    return importKey(
      toFormat(format),
      data,
      toAlgorithm(algorithm),
      Boolean(extractable),
      toUsages(usages),
    );
  }

  async exportKey(format: unknown, key: unknown): Promise<object> {
    const exported = exportKey(toFormat(format), readKeyState(key));
    return exported instanceof Uint8Array ? exported.buffer : exported;
  }

  async deriveBits(
    algorithm: unknown,
    key: unknown,
    length: number | null = null,
  ): Promise<ArrayBuffer> {
    const bits = length === null ? null : readInteger({ length }, 'length');
    return deriveSecret(toAlgorithm(algorithm, 'deriveBits'), key, 'deriveBits', bits).buffer;
  }

  async deriveKey(
    given: unknown,
    key: unknown,
    derived: unknown,
    extractable: unknown,
    usages: Iterable<unknown>,
  ): Promise<CryptoKey> {
    const algorithm = toAlgorithm(given, 'deriveKey');
    const wanted = toAlgorithm(derived);
    const secret = deriveSecret(
      algorithm,
      key,
      'deriveKey',
      chooseSecretBits(wanted, 'OperationError'),
    );
    return importKey('raw', secret, wanted, Boolean(extractable), toUsages(usages));
  }

  async wrapKey(
    format: unknown,
    key: unknown,
    wrappingKey: unknown,
    given: unknown,
  ): Promise<ArrayBuffer> {
    const algorithm = toAlgorithm(given, 'wrapKey');
    const exported = exportKey(toFormat(format), readKeyState(key));
    if (exported instanceof Uint8Array)
      return applyCipher(algorithm, wrappingKey, 'wrapKey', exported).buffer;
    const json = JSON.stringify(exported);
    // AES-KW takes only multiples of eight bytes.
    const padded =
      algorithm.kind.name === 'AES-KW' ? json.padEnd(Math.ceil(json.length / 8) * 8) : json;
    return applyCipher(algorithm, wrappingKey, 'wrapKey', encodeText(padded)).buffer;
  }

  async unwrapKey(
    givenFormat: unknown,
    wrapped: unknown,
    key: unknown,
    algorithm: unknown,
    unwrapped: unknown,
    extractable: unknown,
    usages: Iterable<unknown>,
  ): Promise<CryptoKey> {
    const format = toFormat(givenFormat);
    const bytes = applyCipher(
      toAlgorithm(algorithm, 'unwrapKey'),
      key,
      'unwrapKey',
      viewBytes(wrapped),
    );
    const data = format === 'jwk' ? JSON.parse(decodeText(bytes)) : bytes;
    return importKey(format, data, toAlgorithm(unwrapped), Boolean(extractable), toUsages(usages));
  }
}

defineInterfaces({ SubtleCrypto });
const subtle = new SubtleCrypto(INTERNAL);
Object.defineProperty(Crypto.prototype, 'subtle', {
  get: () => subtle,
  configurable: true,
  enumerable: true,
});
