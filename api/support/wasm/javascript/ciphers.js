// Ciphers and derived keys, for `crypto.subtle` and `node:crypto`: by the node where it has them, and
// else by packages, which are slower.

import { derive, digest, open, seal, sign, verify } from "aerodb:functions/system";

const ciphers = {};
try {
  Object.assign(ciphers, require("@noble/ciphers/aes.js"));
} catch {
  // Only where the engine is built.
}

const TAG_BYTES = 16;
/** The bytes of a nonce and of keys for which the node has AES-GCM. */
const [NONCE_BYTES, KEY_BYTES] = [12, [16, 32]];

/** AES-GCM; the tag is at the end of what is sealed. */
function gcm(secret, nonce, additional = new Uint8Array()) {
  const isOfNode = nonce.length === NONCE_BYTES && KEY_BYTES.includes(secret.length);
  if (!isOfNode) return ciphers.gcm(secret, nonce, additional);
  const whole = (found) => {
    if (!found) throw new DOMException("the data does not fit the key", "OperationError");
    return found;
  };
  return {
    encrypt: (data) => whole(seal(secret, nonce, additional, data)),
    decrypt: (data) => whole(open(secret, nonce, additional, data)),
  };
}

/** The tag lengths that NIST SP 800-38D allows, in bytes. */
const GCM_TAG_BYTES = [4, 8, 12, 13, 14, 15, 16];

/** AES-GCM with a tag of `tagBytes`, which is a prefix of the full tag. */
function gcmWithTag(secret, nonce, additional, tagBytes) {
  if (tagBytes === TAG_BYTES) return gcm(secret, nonce, additional);
  const encrypt = (data) => gcm(secret, nonce, additional).encrypt(data).slice(0, data.length + tagBytes);
  const decrypt = (data) => {
    // Counter mode is its own inverse, and encrypting the plaintext again yields the expected tag.
    const plain = encrypt(data.slice(0, -tagBytes)).slice(0, -tagBytes);
    if (data.length >= tagBytes && timingSafeEqual(encrypt(plain), data)) return plain;
    throw new DOMException("the data does not fit the key", "OperationError");
  };
  return { encrypt, decrypt };
}

/** A key made of another by HKDF (RFC 5869). */
function hkdf(algorithm, secret, salt, info, length) {
  const mac = (key, ...parts) => digest(algorithm, key, concatBytes(parts));
  const size = digest(algorithm, undefined, new Uint8Array()).length;
  if (length > 255 * size) throw new DOMException("HKDF makes at most 255 blocks", "OperationError");
  const key = mac(salt.length > 0 ? salt : new Uint8Array(size), secret);
  const blocks = [];
  for (let at = 1; (at - 1) * size < length; at += 1) {
    blocks.push(mac(key, blocks.at(-1) ?? new Uint8Array(), info, [at]));
  }
  return concatBytes(blocks).slice(0, length);
}

/** A key made of a password by PBKDF2. */
function pbkdf(algorithm, secret, salt, iterations, length) {
  const found = derive(algorithm, secret, salt, iterations, length);
  if (found) return found;
  throw new Error("PBKDF2 takes sha1, sha256, sha384 or sha512, and up to 1,000,000 iterations");
}
