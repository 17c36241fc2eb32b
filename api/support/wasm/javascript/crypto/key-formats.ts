// Imports, exports and generates the keys of Web Crypto.

import { checkPoint } from 'aerodb:functions/cryptography';
import { generateRsa } from 'aerodb:functions/randomized';
import { pointOf, readKey, secretKey, toBytes, toText, writeKey } from '../keys.js';
import { type Bytes, isBufferSource, isObject, toEnum, viewBytes } from '../web/idl.ts';
import {
  type Algorithm,
  type AlgorithmKind,
  type CryptoKey,
  checkUsages,
  createKey,
  fail,
  type KeyAlgorithm,
  type KeyState,
  type KeyType,
  NAMED_CURVES,
  readInteger,
  readParameter,
  toHash,
} from './algorithms.ts';
import { generateCurveSecret, type KeyMaterial } from './primitives.ts';

const FORMATS = ['raw', 'spki', 'pkcs8', 'jwk'] as const;
const AES_KEY_BITS = [128, 192, 256];
const MATERIAL_MEMBERS = { oct: ['k'], RSA: ['n', 'e'], EC: ['crv', 'x', 'y'], OKP: ['crv', 'x'] };
const RSA_PRIVATE_MEMBERS = ['d', 'p', 'q', 'dp', 'dq', 'qi'];

export type KeyFormat = (typeof FORMATS)[number];
type Jwk = Record<string, unknown>;

export const toFormat = (format: unknown): KeyFormat => toEnum('key format', format, FORMATS);
const isDerivation = ({ name }: AlgorithmKind): boolean => name === 'HKDF' || name === 'PBKDF2';
const isAes = ({ name }: AlgorithmKind): boolean => name.startsWith('AES');

/** The parameters that a key keeps, as far as they do not come from its material. */
function readKeyParameters({ kind, parameters }: Algorithm): KeyAlgorithm {
  const { name, keyType } = kind;
  if (keyType === 'RSA' || name === 'HMAC')
    return { name, hash: { name: toHash(readParameter(parameters, 'hash')) } };
  if (keyType !== 'EC') return { name };
  const namedCurve = `${readParameter(parameters, 'namedCurve')}`;
  if (!NAMED_CURVES.includes(namedCurve))
    fail('NotSupportedError', `the curve ${namedCurve} is not supported`);
  return { name, namedCurve };
}

/** The `alg` of a JSON Web Key, if the algorithm has one. */
function nameJwkAlgorithm({ name, hash, length, namedCurve }: KeyAlgorithm): string | undefined {
  const bits = hash?.name.slice('SHA-'.length);
  if (name.startsWith('AES')) return `A${length}${name.slice('AES-'.length)}`;
  if (name === 'RSA-OAEP') return bits === '1' ? name : `${name}-${bits}`;
  if (name === 'ECDSA') return `ES${namedCurve?.slice('P-'.length).replace('521', '512')}`;
  const prefix = { HMAC: 'HS', 'RSASSA-PKCS1-v1_5': 'RS', 'RSA-PSS': 'PS' }[name];
  return prefix && `${prefix}${bits}`;
}

/** Enforces the restrictions that a JSON Web Key states. */
function checkJwkRestrictions(jwk: Jwk, { kind, algorithm, extractable, usages }: KeyState): void {
  const { alg, ext, key_ops: operations, use } = jwk;
  if (ext === false && extractable) fail('DataError', 'the JWK is not extractable');
  const forbidden =
    Array.isArray(operations) && usages.find((usage) => !operations.includes(usage));
  if (forbidden) fail('DataError', `key_ops of the JWK does not allow ${forbidden}`);
  const wantedUse = kind.privateUsages.includes('sign') ? 'sig' : 'enc';
  if (use !== undefined && use !== wantedUse && usages.length > 0) {
    fail('DataError', `${kind.name} needs a JWK whose use is ${wantedUse}`);
  }
  const wanted =
    kind.name === 'Ed25519' && alg !== 'EdDSA' ? kind.name : nameJwkAlgorithm(algorithm);
  if (alg !== undefined && wanted !== undefined && alg !== wanted)
    fail('DataError', `the JWK is for ${alg}, not ${wanted}`);
}

function readJwk(jwk: Jwk, { keyType }: AlgorithmKind): KeyMaterial {
  if (jwk.kty !== keyType) throw new TypeError(`the key must have the type ${keyType}`);
  const names = [...MATERIAL_MEMBERS[keyType]];
  if (keyType !== 'oct' && jwk.d !== undefined)
    names.push(...(keyType === 'RSA' ? RSA_PRIVATE_MEMBERS : ['d']));
  const material: KeyMaterial = { kty: keyType };
  for (const name of names) {
    if (jwk[name] === undefined) throw new TypeError(`the JWK lacks "${name}"`);
    material[name] = name === 'crv' ? `${jwk.crv}` : toText(toBytes(`${jwk[name]}`));
  }
  if (material.crv === undefined) return material;
  if (material.d === undefined) {
    checkPoint(material.crv, pointOf(material as never));
  } else {
    const { x, y }: KeyMaterial = secretKey(material.crv, toBytes(material.d)) as never;
    if (x !== material.x || y !== material.y)
      throw new TypeError('the public part of the JWK belongs to another key');
  }
  return material;
}

function readMaterial(
  format: KeyFormat,
  data: Jwk | Bytes,
  kind: AlgorithmKind,
  curve: string | undefined,
): KeyMaterial {
  try {
    const material: KeyMaterial =
      format === 'jwk' ? readJwk(data as Jwk, kind) : readKey(format, data, curve);
    // A public key must not become the secret of an HMAC.
    if (material.kty !== kind.keyType)
      throw new TypeError(`${kind.name} takes no key of the type ${material.kty}`);
    if (material.crv !== curve) throw new TypeError(`the key is for ${material.crv}, not ${curve}`);
    return material;
  } catch (error) {
    return fail('DataError', `invalid key: ${(error as Error).message}`);
  }
}

/** Adds the sizes of `material` to the parameters of its key. */
function describeMaterial(
  algorithm: KeyAlgorithm,
  material: KeyMaterial,
  { kind, parameters }: Algorithm,
): KeyAlgorithm {
  if (kind.keyType === 'RSA') {
    const modulus: Uint8Array = toBytes(material.n);
    const modulusLength = modulus.length * 8 - (Math.clz32(modulus[0]) - 24);
    return {
      name: algorithm.name,
      modulusLength,
      publicExponent: toBytes(material.e),
      hash: algorithm.hash,
    };
  }
  if (kind.keyType !== 'oct' || isDerivation(kind)) return algorithm;
  const bits = toBytes(material.k).length * 8;
  if (isAes(kind)) {
    if (!AES_KEY_BITS.includes(bits))
      fail('DataError', `AES keys have 128, 192 or 256 bits, not ${bits}`);
    return { ...algorithm, length: bits };
  }
  const length = parameters.length === undefined ? bits : readInteger(parameters, 'length');
  if (bits === 0 || length > bits || length <= bits - 8)
    fail('DataError', `the key has ${bits} bits, not ${length || 'at least 8'}`);
  return { ...algorithm, length };
}

function findKeyType(format: KeyFormat, data: Jwk | Bytes, kind: AlgorithmKind): KeyType {
  const isSupported =
    kind.keyType === 'oct'
      ? format === 'raw' || (format === 'jwk' && !isDerivation(kind))
      : format !== 'raw' || kind.keyType !== 'RSA';
  if (!isSupported) fail('NotSupportedError', `${kind.name} keys do not have the format ${format}`);
  if (kind.keyType === 'oct') return 'secret';
  return format === 'pkcs8' || (format === 'jwk' && (data as Jwk).d !== undefined)
    ? 'private'
    : 'public';
}

export function importKey(
  format: KeyFormat,
  given: unknown,
  wanted: Algorithm,
  extractable: boolean,
  usages: string[],
): CryptoKey {
  const { kind } = wanted;
  const parameters = readKeyParameters(wanted);
  if (format === 'jwk' && (!isObject(given) || isBufferSource(given)))
    throw new TypeError('a JWK must be an object');
  const data = format === 'jwk' ? (given as Jwk) : viewBytes(given);
  const type = findKeyType(format, data, kind);
  checkUsages(kind.name, usages, type === 'public' ? kind.publicUsages : kind.privateUsages);
  if (isDerivation(kind) && extractable)
    fail('SyntaxError', `${kind.name} keys cannot be extractable`);
  const material = readMaterial(
    format,
    data,
    kind,
    kind.keyType === 'OKP' ? kind.name : parameters.namedCurve,
  );
  const state = {
    kind,
    type,
    extractable,
    algorithm: describeMaterial(parameters, material, wanted),
    usages,
    material,
  };
  if (format === 'jwk') checkJwkRestrictions(data as Jwk, state);
  return createKey(state);
}

export function exportKey(
  format: KeyFormat,
  { kind, type, extractable, algorithm, usages, material }: KeyState,
): Jwk | Bytes {
  if (isDerivation(kind)) fail('NotSupportedError', `${kind.name} keys cannot be exported`);
  if (!extractable) fail('InvalidAccessError', 'the key is not extractable');
  if (format === 'jwk') {
    const alg = kind.keyType === 'EC' ? undefined : nameJwkAlgorithm(algorithm);
    return { ...material, ...(alg && { alg }), key_ops: [...usages], ext: true };
  }
  if (findKeyType(format, {}, kind) !== type)
    fail('InvalidAccessError', `a ${type} key cannot be exported as ${format}`);
  return writeKey(format, material);
}

/** The length of a secret that is generated or derived, or `null` if any will do. */
export function chooseSecretBits(wanted: Algorithm, errorName: string): number | null {
  const { kind, parameters } = wanted;
  if (isDerivation(kind)) return null;
  if (kind.keyType !== 'oct') fail('NotSupportedError', `${kind.name} keys cannot be derived`);
  if (kind.name === 'HMAC' && parameters.length === undefined) {
    return ['SHA-384', 'SHA-512'].includes(toHash(readParameter(parameters, 'hash'))) ? 1024 : 512;
  }
  const bits = readInteger(parameters, 'length');
  if (isAes(kind) ? !AES_KEY_BITS.includes(bits) : bits === 0)
    fail(errorName, `invalid length ${bits} of an ${kind.name} key`);
  return bits;
}

function generateMaterial({ kind, parameters }: Algorithm, curve: string): KeyMaterial {
  if (kind.keyType !== 'RSA') return secretKey(curve, generateCurveSecret(curve)) as never;
  const bits = readInteger(parameters, 'modulusLength');
  const exponent = viewBytes(readParameter(parameters, 'publicExponent'));
  try {
    return readKey('pkcs8', generateRsa(bits, exponent), undefined);
  } catch (error) {
    return fail('OperationError', (error as Error).message);
  }
}

export function generateKey(
  wanted: Algorithm,
  extractable: boolean,
  usages: string[],
): CryptoKey | Record<string, CryptoKey> {
  const { kind } = wanted;
  if (isDerivation(kind)) fail('NotSupportedError', `${kind.name} keys cannot be generated`);
  const parameters = readKeyParameters(wanted);
  checkUsages(kind.name, usages, [...kind.privateUsages, ...kind.publicUsages]);
  if (kind.keyType === 'oct') {
    const bytes = Math.ceil((chooseSecretBits(wanted, 'OperationError') ?? 0) / 8);
    return importKey(
      'raw',
      crypto.getRandomValues(new Uint8Array(bytes)),
      wanted,
      extractable,
      usages,
    );
  }
  const material = generateMaterial(wanted, parameters.namedCurve ?? kind.name);
  const algorithm = describeMaterial(parameters, material, wanted);
  const select = (allowed: string[]): string[] => usages.filter((usage) => allowed.includes(usage));
  const publicPart = Object.fromEntries(
    Object.entries(material).filter(([name]) => !RSA_PRIVATE_MEMBERS.includes(name)),
  );
  return {
    publicKey: createKey({
      kind,
      type: 'public',
      extractable: true,
      algorithm,
      usages: select(kind.publicUsages),
      material: publicPart,
    }),
    privateKey: createKey({
      kind,
      type: 'private',
      extractable,
      algorithm,
      usages: select(kind.privateUsages),
      material,
    }),
  };
}
