// `node:crypto`: what code expects at once, and not by promise. Ciphers and keys are those of
// `crypto.subtle`.

import { aes, agree, digest, pbkdf2, publicPoint, verify } from "aerodb:functions/cryptography";
import { sign } from "aerodb:functions/randomized";
import { applyPaddedCbc, areEqual, DIGEST_BYTES, deriveByHkdf, generateCurveSecret, listKeyParts } from "./crypto/primitives.ts";
import {
  COORDINATE_BYTES, CURVE_PART, element, elements, fixedBytes, integer, OBJECT_ID, OBJECT_IDS, PEM, readKey, readPem, SEQUENCE,
  toBytes, toText, writeKey, writePem,
} from "./keys.js";
import { concatBytes, encodeText, NO_BYTES, viewBytes } from "./web/idl.ts";

const TAG_BYTES = 16;
/** The tag lengths that NIST SP 800-38D allows, in bytes. */
const GCM_TAG_BYTES = [4, 8, 12, 13, 14, 15, 16];

/** Bytes of a text or of any view. */
function bytesOf(data, encoding) {
  if (typeof data === "string") return encoding ? viewBytes(builtin("buffer").Buffer.from(data, encoding)) : encodeText(data);
  if (data instanceof KeyObject) return toBytes(data.material.k);
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength).slice();
  if (data instanceof ArrayBuffer) return new Uint8Array(data.slice(0));
  throw new TypeError(`data of node:crypto is a text or bytes, not ${typeof data}`);
}

/** Bytes as Node.js gives them: a `Buffer`, or a text in an encoding. */
function encoded(bytes, encoding) {
  const buffer = builtin("buffer").Buffer.from(bytes);
  return encoding && encoding !== "buffer" ? buffer.toString(encoding) : buffer;
}

const DIGESTS = Object.keys(DIGEST_BYTES);

/** The name of a digest, as `RSA-SHA256` and `sha-256` have it too. */
function digestOf(algorithm) {
  const name = String(algorithm).toLowerCase().replace(/^rsa-|-/g, "");
  if (DIGESTS.includes(name)) return name;
  throw new Error(`Digest method not supported: ${algorithm}; there are ${DIGESTS.join(", ")}`);
}

/** Data that comes in parts. */
class DataParts {
  #parts = [];
  update(data, encoding) {
    this.#parts.push(bytesOf(data, encoding));
    return this;
  }
  /** Streams write into it, too. */
  write(data, encoding) {
    this.update(data, encoding);
    return true;
  }
  end(data, encoding) {
    if (data !== undefined) this.update(data, encoding);
    return this;
  }
  all() {
    return concatBytes(this.#parts);
  }
  copyTo(other) {
    other.#parts = [...this.#parts];
    return other;
  }
}

/** `createHash`, and with a key `createHmac`. */
class Digest extends DataParts {
  #algorithm;
  #key;
  constructor(algorithm, key, options) {
    super();
    [this.#algorithm, this.#key] = [digestOf(algorithm), key];
    const length = options?.outputLength;
    if (length !== undefined && length !== DIGEST_BYTES[this.#algorithm]) {
      throw new Error(`${algorithm} does not support an outputLength of ${length}`);
    }
  }
  copy(options) {
    return this.copyTo(new Digest(this.#algorithm, this.#key, options));
  }
  digest(encoding) {
    return encoded(digest(this.#algorithm, this.#key, this.all()), encoding);
  }
}

const KEY_KINDS = { EC: "ec", RSA: "rsa" };
const CURVES_OF_NODE = { "P-256": "prime256v1", "P-384": "secp384r1", "P-521": "secp521r1" };

const bigIntOf = (bytes) => bytes.reduce((number, byte) => number * 256n + BigInt(byte), 0n);

/** The PEM label and the DER of a key in one of the encodings of Node.js. */
function encodeKey(type, { type: visibility, material }) {
  const isPublic = visibility === "public";
  const label = `${visibility.toUpperCase()} KEY`;
  const outer = isPublic ? "spki" : "pkcs8";
  const der = writeKey(outer, material);
  if (type === undefined || type === outer) return [label, der];
  // The older encodings are the last element of the newer ones.
  const [, inner] = elements(elements(der)[0][1]).at(-1);
  if (type === "pkcs1" && material.kty === "RSA") return [`RSA ${label}`, isPublic ? inner.subarray(1) : inner];
  if (type === "sec1" && material.kty === "EC" && !isPublic) {
    const [version, secret, point] = elements(elements(inner)[0][1]).map(([tag, content]) => element(tag, content));
    const curve = element(CURVE_PART, element(OBJECT_ID, OBJECT_IDS[material.crv]));
    return [`EC ${label}`, element(SEQUENCE, version, secret, curve, point)];
  }
  throw new TypeError(`a ${visibility} ${material.kty} key cannot be exported as ${type}`);
}

/** Reads DER in one of the encodings of Node.js. */
function decodeKey(type, der) {
  if (type === "sec1") return PEM["EC PRIVATE KEY"](der);
  if (type !== "pkcs1") return readKey(type, der);
  const isPublic = elements(elements(der)[0][1]).length === 2;
  return PEM[isPublic ? "RSA PUBLIC KEY" : "RSA PRIVATE KEY"](der);
}

class KeyObject {
  constructor(type, material) {
    const { kty, crv, n, e } = material;
    Object.defineProperty(this, "material", { value: material });
    this.type = type;
    if (type === "secret") {
      this.symmetricKeySize = toBytes(material.k).length;
      return;
    }
    this.asymmetricKeyType = KEY_KINDS[kty] ?? crv.toLowerCase();
    this.asymmetricKeyDetails = kty === "RSA" ? { modulusLength: toBytes(n).length * 8, publicExponent: bigIntOf(toBytes(e)) }
      : kty === "EC" ? { namedCurve: CURVES_OF_NODE[crv] } : {};
  }
  export({ format, type, cipher, passphrase } = {}) {
    if (this.type === "private" && (cipher ?? passphrase) !== undefined) {
      throw new Error("encrypted private keys are not supported: omit cipher and passphrase");
    }
    const formats = this.type === "secret" ? ["buffer", "jwk"] : ["pem", "der", "jwk"];
    checkOption("format", format, formats);
    if (format === "jwk") return { ...this.material };
    if (this.type === "secret") return encoded(toBytes(this.material.k));
    const [label, der] = encodeKey(type, this);
    return format === "der" ? encoded(der) : writePem(label, der);
  }
  equals(other) {
    return JSON.stringify(this.material) === JSON.stringify(other.material);
  }
}

/** A key of a text, of bytes, or of `{ key, format, type }`. */
function asymmetricKey(given) {
  if (given instanceof KeyObject) return given;
  const { key, format, type, encoding } = typeof given === "object" && "key" in given ? given : { key: given };
  if (key instanceof KeyObject) return key;
  checkOption("format", format, ["pem", "der", "jwk"]);
  const material = format === "jwk" ? { ...key } : format === "der" ? decodeKey(type, bytesOf(key, encoding))
    : readPem(new TextDecoder().decode(bytesOf(key, encoding)));
  return new KeyObject(material.d ? "private" : "public", material);
}

function publicKey(given) {
  const { d: _, p: __, q: ___, dp, dq, qi, ...material } = asymmetricKey(given).material;
  return new KeyObject("public", material);
}

const [PKCS1_PADDING, PSS_PADDING] = [1, 6];
const [SALT_AS_DIGEST, SALT_LONGEST] = [-1, -2];

/** The scheme, the hash and the salt length of a signature, as the host takes them. */
function signatureOf(algorithm, key, given, isSigning) {
  const { kty, crv } = key.material;
  if (kty === "OKP") return [crv, "", undefined];
  const hash = digestOf(algorithm ?? "sha256");
  checkOption("dsaEncoding", given?.dsaEncoding, ["der", "ieee-p1363"]);
  if (kty !== "RSA") return [crv, hash, undefined];
  checkOption("padding", given?.padding, [PKCS1_PADDING, PSS_PADDING]);
  if (given?.padding !== PSS_PADDING) return ["RSASSA-PKCS1-v1_5", hash, undefined];
  const { saltLength = SALT_LONGEST } = given;
  if (saltLength !== SALT_LONGEST) return ["RSA-PSS", hash, saltLength === SALT_AS_DIGEST ? DIGEST_BYTES[hash] : saltLength];
  return ["RSA-PSS", hash, isSigning ? key.asymmetricKeyDetails.modulusLength / 8 - DIGEST_BYTES[hash] - 2 : undefined];
}

/** Signatures of curves are two numbers, which Node.js has in DER. */
const isDer = (key, given) => key.material.kty === "EC" && given?.dsaEncoding !== "ieee-p1363";

function signNow(algorithm, data, given) {
  const key = asymmetricKey(given);
  if (key.type !== "private") throw new TypeError("signing needs a private key");
  const signature = sign(...signatureOf(algorithm, key, given, true), listKeyParts(key.material, true), bytesOf(data));
  if (!isDer(key, given)) return encoded(signature);
  const half = signature.length / 2;
  return encoded(element(SEQUENCE, integer(signature.subarray(0, half)), integer(signature.subarray(half))));
}

function verifyNow(algorithm, data, given, signature) {
  const key = publicKey(given);
  let bytes = bytesOf(signature);
  if (isDer(key, given)) {
    const size = COORDINATE_BYTES[key.material.crv];
    try {
      bytes = concatBytes(elements(elements(bytes)[0][1]).map(([, number]) => fixedBytes(number, size)));
    } catch {
      return false;
    }
  }
  return verify(...signatureOf(algorithm, key, given, false), listKeyParts(key.material, false), bytesOf(data), bytes);
}

/** `createSign` and `createVerify`. */
class Signature extends DataParts {
  constructor(algorithm) {
    super();
    this.algorithm = algorithm;
  }
  sign(key, encoding) {
    return encoded(signNow(this.algorithm, this.all(), key), encoding);
  }
  verify(key, signature, encoding) {
    return verifyNow(this.algorithm, this.all(), key, bytesOf(signature, encoding));
  }
}

/** `createCipheriv` and `createDecipheriv`. */
class Cipher extends DataParts {
  #additional = new Uint8Array();
  #tag;
  #tagBytes;
  #isPadded = true;
  #given = 0;
  #decoder;
  constructor(algorithm, key, iv, options, isSealing) {
    super();
    const [, bits, mode] = /^aes-?(128|192|256)-(gcm|cbc|ctr)$/i.exec(algorithm) ?? [];
    if (!mode) throw new Error(`Unknown cipher: ${algorithm}; there are aes-128, -192 and -256 with -gcm, -cbc and -ctr`);
    const secret = bytesOf(key, options?.encoding);
    this.#tagBytes = options?.authTagLength ?? TAG_BYTES;
    if (/gcm/i.test(mode) && !GCM_TAG_BYTES.includes(this.#tagBytes)) {
      throw new TypeError(`Invalid authentication tag length: ${this.#tagBytes}`);
    }
    if (secret.length * 8 !== Number(bits)) throw new RangeError("Invalid key length");
    Object.assign(this, { mode: mode.toLowerCase(), secret, iv: bytesOf(iv), isSealing });
  }
  /** The data since the last call. Both modes add the same bytes to encrypt and to decrypt. */
  #next() {
    const { mode, secret, iv } = this;
    const all = this.all();
    const part = aes(mode, true, secret, iv, NO_BYTES, TAG_BYTES, all).slice(this.#given, all.length);
    this.#given = all.length;
    return part;
  }
  /** In a text, a character waits until all of its bytes are there. */
  #shown(bytes, encoding, isEnd) {
    if (!encoding || encoding === "buffer") return encoded(bytes);
    const isUrl = /^base64url$/i.test(encoding);
    this.#decoder ??= new (builtin("string_decoder").StringDecoder)(isUrl ? "base64" : encoding);
    const text = this.#decoder.write(encoded(bytes)) + (isEnd ? this.#decoder.end() : "");
    return isUrl ? text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "") : text;
  }
  update(data, inputEncoding, outputEncoding) {
    super.update(data, inputEncoding);
    // CBC gives all of it at the end. With the others, code may leave out what `final` returns.
    return this.#shown(this.mode === "cbc" ? new Uint8Array() : this.#next(), outputEncoding);
  }
  setAAD(data, options) {
    if (this.mode !== "gcm") throw new Error(`setAAD requires GCM, because ${this.mode} does not authenticate data`);
    this.#additional = concatBytes([this.#additional, bytesOf(data, options?.encoding)]);
    return this;
  }
  setAuthTag(tag, encoding) {
    if (this.mode !== "gcm") throw new Error(`setAuthTag requires GCM, because ${this.mode} does not authenticate data`);
    this.#tag = bytesOf(tag, encoding);
    return this;
  }
  setAutoPadding(isPadded = true) {
    this.#isPadded = Boolean(isPadded);
    return this;
  }
  getAuthTag() {
    return encoded(this.#tag);
  }
  final(encoding) {
    const { mode, secret, iv, isSealing } = this;
    let rest = new Uint8Array();
    if (mode === "cbc") {
      rest = this.#isPadded ? applyPaddedCbc(isSealing, secret, iv, this.all()) : aes(mode, isSealing, secret, iv, NO_BYTES, 0, this.all());
    } else if (mode === "gcm" && isSealing) {
      this.#tag = aes(mode, true, secret, iv, this.#additional, this.#tagBytes, this.all()).slice(-this.#tagBytes);
    } else if (mode === "gcm") {
      if (this.#tag?.length !== this.#tagBytes) {
        throw new Error(`call setAuthTag with a tag of ${this.#tagBytes} bytes first, or set authTagLength`);
      }
      aes(mode, false, secret, iv, this.#additional, this.#tagBytes, concatBytes([this.all(), this.#tag]));
    }
    return this.#shown(rest, encoding, true);
  }
}

/** `createECDH`. */
class Ecdh {
  #curveName;
  #secret;
  #point;
  constructor(name) {
    this.#curveName = Object.keys(CURVES_OF_NODE).find((known) => CURVES_OF_NODE[known] === name);
    if (!this.#curveName) throw new TypeError(`the curve ${name} is not supported: use ${Object.values(CURVES_OF_NODE).join(", ")}`);
  }
  #requireSecret() {
    if (!this.#secret) throw new Error("the ECDH has no key: call generateKeys or setPrivateKey first");
    return this.#secret;
  }
  generateKeys(encoding, format) {
    return this.setPrivateKey(generateCurveSecret(this.#curveName)).getPublicKey(encoding, format);
  }
  setPrivateKey(key, encoding) {
    const bytes = bytesOf(key, encoding);
    const secret = fixedBytes(bytes, COORDINATE_BYTES[this.#curveName]);
    if (bigIntOf(secret) !== bigIntOf(bytes)) throw new RangeError("Private key is not valid for specified curve.");
    this.#point = publicPoint(this.#curveName, secret);
    this.#secret = secret;
    return this;
  }
  getPrivateKey(encoding) {
    const secret = this.#requireSecret();
    // Node.js omits leading zeros.
    return encoded(secret.subarray(secret.findIndex(Boolean)), encoding);
  }
  getPublicKey(encoding, format) {
    checkOption("format", format, ["uncompressed", "compressed"]);
    const size = this.#requireSecret().length;
    const point = this.#point;
    return encoded(format === "compressed" ? concatBytes([[2 + (point.at(-1) & 1)], point.subarray(1, size + 1)]) : point, encoding);
  }
  computeSecret(otherKey, inputEncoding, outputEncoding) {
    return encoded(agree(this.#curveName, this.#requireSecret(), bytesOf(otherKey, inputEncoding)), outputEncoding);
  }
}

function randomBytes(size, callback) {
  const bytes = new Uint8Array(size);
  // A single request has at most 64 KiB.
  for (let at = 0; at < size; at += 65_536) crypto.getRandomValues(bytes.subarray(at, at + 65_536));
  if (!callback) return encoded(bytes);
  queueMicrotask(() => callback(null, encoded(bytes)));
}

/** Fills a range of a buffer or view. As in Node.js, `offset` and `size` count elements. */
function randomFillSync(into, offset = 0, size = undefined) {
  if (!ArrayBuffer.isView(into) && !(into instanceof ArrayBuffer)) throw new TypeError("randomFill takes an ArrayBuffer or a view");
  if (typeof offset !== "number" || typeof (size ?? 0) !== "number") throw new TypeError("offset and size must be numbers");
  const elementBytes = into.BYTES_PER_ELEMENT ?? 1;
  const start = offset * elementBytes;
  const length = size === undefined ? into.byteLength - start : size * elementBytes;
  if (!(start >= 0 && length >= 0 && start + length <= into.byteLength)) {
    throw new RangeError(`offset and size exceed the buffer of ${into.byteLength} bytes`);
  }
  viewBytes(into).set(randomBytes(Math.floor(length)), start);
  return into;
}

const RANDOM_INT_BYTES = 6;
const RANDOM_INT_VALUES = 256 ** RANDOM_INT_BYTES;

function randomInt(from, to) {
  const [least, end] = to === undefined ? [0, from] : [from, to];
  if (!Number.isSafeInteger(least) || !Number.isSafeInteger(end)) throw new TypeError("min and max must be safe integers");
  const range = end - least;
  if (range <= 0 || range >= RANDOM_INT_VALUES) throw new RangeError("max - min must be at least 1 and less than 2^48");
  // Rejection sampling avoids modulo bias.
  for (;;) {
    const random = randomBytes(RANDOM_INT_BYTES).reduce((number, byte) => number * 256 + byte, 0);
    if (random < RANDOM_INT_VALUES - (RANDOM_INT_VALUES % range)) return least + (random % range);
  }
}

function timingSafeEqual(one, other) {
  const [a, b] = [bytesOf(one), bytesOf(other)];
  if (a.length !== b.length) throw new RangeError("Input buffers must have the same byte length");
  return areEqual(a, b);
}

/** A function that tells its result to a callback, made of one that returns it. */
const byCallback = (call) => (...given) => {
  const callback = given.pop();
  queueMicrotask(() => {
    let result;
    try {
      result = call(...given);
    } catch (error) {
      return callback(error);
    }
    return callback(null, result);
  });
};

/** A function that returns its result, unless its last argument is a callback. */
const withOptionalCallback = (call) => (...given) =>
  (typeof given.at(-1) === "function" ? byCallback(call) : call)(...given);

const pbkdf2Sync = (secret, salt, iterations, length, algorithm) =>
  encoded(pbkdf2(digestOf(algorithm), bytesOf(secret), bytesOf(salt), iterations, length));
const hkdfSync = (algorithm, secret, salt, info, length) =>
  deriveByHkdf(digestOf(algorithm), bytesOf(secret), bytesOf(salt), bytesOf(info), length).buffer;

const ofCrypto = () => ({
  KeyObject,
  constants: {
    RSA_PKCS1_PADDING: PKCS1_PADDING, RSA_NO_PADDING: 3, RSA_PKCS1_OAEP_PADDING: 4, RSA_X931_PADDING: 5,
    RSA_PKCS1_PSS_PADDING: PSS_PADDING, RSA_PSS_SALTLEN_DIGEST: SALT_AS_DIGEST, RSA_PSS_SALTLEN_AUTO: SALT_LONGEST,
    RSA_PSS_SALTLEN_MAX_SIGN: SALT_LONGEST,
  },
  createCipheriv: (algorithm, key, iv, options) => new Cipher(algorithm, key, iv, options, true),
  createDecipheriv: (algorithm, key, iv, options) => new Cipher(algorithm, key, iv, options, false),
  createECDH: (curve) => new Ecdh(curve),
  createHash: (algorithm, options) => new Digest(algorithm, undefined, options),
  createHmac: (algorithm, key, options) => new Digest(algorithm, bytesOf(key, options?.encoding)),
  createPrivateKey: asymmetricKey,
  createPublicKey: publicKey,
  createSecretKey: (key, encoding) => new KeyObject("secret", { kty: "oct", k: toText(bytesOf(key, encoding)) }),
  createSign: (algorithm) => new Signature(algorithm),
  createVerify: (algorithm) => new Signature(algorithm),
  getCiphers: () => ["128", "192", "256"].flatMap((bits) => ["cbc", "ctr", "gcm"].map((mode) => `aes-${bits}-${mode}`)),
  getCurves: () => Object.values(CURVES_OF_NODE),
  getHashes: () => [...DIGESTS],
  getRandomValues: (into) => crypto.getRandomValues(into),
  hash: (algorithm, data, encoding = "hex") => new Digest(algorithm).update(data).digest(encoding),
  hkdf: byCallback(hkdfSync),
  hkdfSync,
  pbkdf2: byCallback(pbkdf2Sync),
  pbkdf2Sync,
  randomBytes,
  randomFill: byCallback(randomFillSync),
  randomFillSync,
  randomInt: withOptionalCallback(randomInt),
  randomUUID: () => crypto.randomUUID(),
  sign: withOptionalCallback(signNow),
  subtle: crypto.subtle,
  timingSafeEqual,
  verify: withOptionalCallback(verifyNow),
  webcrypto: crypto,
});
