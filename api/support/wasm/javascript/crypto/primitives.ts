// What `crypto.subtle` and `node:crypto` share on top of the host's cryptography.

import { aes, digest, publicPoint } from 'aerodb:functions/cryptography';
import { COORDINATE_BYTES, pointOf, toBytes } from '../keys.js';
import { type Bytes, concatBytes, NO_BYTES } from '../web/idl.ts';

export const AES_BLOCK_BYTES = 16;
export const DIGEST_BYTES: Record<string, number> = {
  md5: 16,
  sha1: 20,
  sha256: 32,
  sha384: 48,
  sha512: 64,
};

/** A key as a JSON Web Key. */
export type KeyMaterial = Record<string, string>;

/** The key as the host takes it, for a private or a public operation. */
export function listKeyParts(material: KeyMaterial, isPrivate: boolean): Uint8Array[] {
  if (material.kty !== 'RSA') return [isPrivate ? toBytes(material.d) : pointOf(material as never)];
  return (isPrivate ? ['n', 'e', 'd', 'p', 'q'] : ['n', 'e']).map((name) =>
    toBytes(material[name]),
  );
}

export function generateCurveSecret(curve: string): Bytes {
  const length = (COORDINATE_BYTES as Record<string, number>)[curve] ?? 32;
  for (let triesLeft = 8; ; triesLeft -= 1) {
    const secret = crypto.getRandomValues(new Uint8Array(length));
    if (curve === 'P-521') secret[0] &= 1;
    try {
      publicPoint(curve, secret);
      return secret;
    } catch (error) {
      // At most one number in 2^32 exceeds the order of its curve.
      if (triesLeft === 0) throw error;
    }
  }
}

/** AES-CBC with PKCS #7 padding. */
export function applyPaddedCbc(
  encrypts: boolean,
  key: Uint8Array,
  iv: Uint8Array,
  data: Uint8Array,
): Bytes {
  if (encrypts) {
    const added = AES_BLOCK_BYTES - (data.length % AES_BLOCK_BYTES);
    return aes(
      'cbc',
      true,
      key,
      iv,
      NO_BYTES,
      0,
      concatBytes([data, new Uint8Array(added).fill(added)]),
    );
  }
  const padded = aes('cbc', false, key, iv, NO_BYTES, 0, data);
  const added = padded.at(-1) ?? 0;
  if (
    added < 1 ||
    added > AES_BLOCK_BYTES ||
    padded.subarray(-added).some((byte) => byte !== added)
  ) {
    throw new TypeError('bad decrypt: the data was changed, or belongs to another key');
  }
  return padded.slice(0, -added);
}

/** AES-CTR in which only the last `counterBits` of the counter block are incremented. */
export function applyCtr(
  key: Uint8Array,
  counter: Uint8Array,
  counterBits: number,
  data: Uint8Array,
): Bytes {
  const apply = (start: Uint8Array, part: Uint8Array): Bytes =>
    aes('ctr', true, key, start, NO_BYTES, 0, part);
  const block = BigInt(`0x0${counter.toHex()}`);
  const values = 1n << BigInt(counterBits);
  const first = block % values;
  const blocks = BigInt(Math.ceil(data.length / AES_BLOCK_BYTES));
  if (blocks > values) throw new RangeError(`a counter of ${counterBits} bits would repeat`);
  if (first + blocks <= values) return apply(counter, data);
  // The host would carry into the nonce, so restart it where the counter wraps to zero.
  const wrapAt = Number(values - first) * AES_BLOCK_BYTES;
  const wrapped = Uint8Array.fromHex(
    (block - first).toString(16).padStart(2 * AES_BLOCK_BYTES, '0'),
  );
  return concatBytes([
    apply(counter, data.subarray(0, wrapAt)),
    apply(wrapped, data.subarray(wrapAt)),
  ]);
}

/** HKDF (RFC 5869). */
export function deriveByHkdf(
  hash: string,
  secret: Uint8Array,
  salt: Uint8Array,
  info: Uint8Array,
  length: number,
): Bytes {
  const size = DIGEST_BYTES[hash];
  if (length > 255 * size) throw new RangeError('HKDF derives at most 255 blocks');
  const key = digest(hash, salt, secret);
  const blocks: Bytes[] = [];
  while (blocks.length * size < length) {
    blocks.push(
      digest(hash, key, concatBytes([blocks.at(-1) ?? NO_BYTES, info, [blocks.length + 1]])),
    );
  }
  return concatBytes(blocks).slice(0, length);
}

/** Compares in a time that depends only on the length. */
export function areEqual(one: Uint8Array, other: Uint8Array): boolean {
  return (
    one.length === other.length &&
    one.reduce((difference, byte, at) => difference | (byte ^ other[at]), 0) === 0
  );
}
