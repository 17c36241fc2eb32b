// `crypto.subtle`: the engine signs and verifies by HMAC, RSA and ECDSA. The rest of the standard is
// here, but for new keys of RSA and encryption by them.

const subtle = Object.getPrototypeOf(crypto.subtle);
const ofEngine = { importKey: subtle.importKey, sign: subtle.sign, verify: subtle.verify };
const ENGINE_ALGORITHMS = ["HMAC", "RSASSA-PKCS1-V1_5", "ECDSA"];

/** Keys as JSON Web Keys: a `CryptoKey` shows nothing of them. */
const keyMaterial = new WeakMap();

const fail = (name, why) => {
  throw new DOMException(why, name);
};
const viewOf = (data) => (ArrayBuffer.isView(data)
  ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data));
const bufferOf = (bytes) => bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.byteLength);
const digestName = (hash) => String(hash?.name ?? hash).toLowerCase().replace("-", "");

const NAMES = ["AES-GCM", "AES-CBC", "AES-CTR", "AES-KW", "ECDH", "ECDSA", "Ed25519", "HKDF", "HMAC", "PBKDF2",
  "RSA-PSS", "RSASSA-PKCS1-v1_5", "X25519"];

/** An algorithm with its usual name. */
function algorithmOf(given) {
  const options = typeof given === "string" ? { name: given } : { ...given };
  const name = NAMES.find((one) => one.toLowerCase() === String(options.name).toLowerCase());
  return name ? { ...options, name } : fail("NotSupportedError", `${options.name} is not supported`);
}

/** A key of an algorithm that the engine lacks. */
function makeKey(type, extractable, algorithm, usages, material) {
  const values = { type, extractable: Boolean(extractable) || type === "public", algorithm, usages: [...usages] };
  const shown = Object.entries(values).map(([name, value]) => [name, { value, enumerable: true }]);
  const key = Object.create(CryptoKey.prototype, Object.fromEntries(shown));
  keyMaterial.set(key, material);
  return key;
}

/** What a key says of its algorithm. */
function describeAlgorithm({ name, hash, namedCurve }, { kty, k, n, e }) {
  if (name.startsWith("AES")) return { name, length: toBytes(k).length * 8 };
  if (kty === "EC") return { name, namedCurve };
  if (kty !== "RSA") return { name };
  const publicExponent = toBytes(e);
  return { name, modulusLength: toBytes(n).length * 8, publicExponent, hash: { name: hash?.name ?? hash } };
}

/** `kty` of the keys of an algorithm; those of all others are secrets. */
const KEY_TYPES = { ECDH: "EC", ECDSA: "EC", Ed25519: "OKP", X25519: "OKP", "RSA-PSS": "RSA", "RSASSA-PKCS1-v1_5": "RSA" };

/** Enforces the restrictions that a JSON Web Key states. */
function checkJwkRestrictions({ name }, { ext, key_ops: operations, use }, extractable, usages) {
  if (ext === false && extractable) fail("DataError", "the JWK is not extractable");
  const forbidden = operations && usages.find((usage) => !operations.includes(usage));
  if (forbidden) fail("DataError", `key_ops of the JWK does not allow ${forbidden}`);
  const wanted = /^(AES|ECDH|X25519)/.test(name) ? "enc" : "sig";
  if (use !== undefined && use !== wanted && usages.length > 0) fail("DataError", `${name} needs a JWK whose use is ${wanted}`);
}

/** Rejects a key that contradicts the parameters of its algorithm. */
function checkKeyParameters({ name, length, namedCurve }, { kty, k, crv }) {
  const curve = kty === "EC" ? namedCurve : name;
  if ((kty === "EC" || kty === "OKP") && crv !== curve) fail("DataError", `the key is for ${crv}, not ${curve}`);
  if (kty !== "oct") return;
  const bits = toBytes(k).length * 8;
  if (name.startsWith("AES") && ![128, 192, 256].includes(bits)) fail("DataError", `AES keys have 128, 192 or 256 bits, not ${bits}`);
  if (name === "HMAC" && Number(length ?? bits) !== bits) fail("DataError", `the key has ${bits} bits, not ${length}`);
}

async function importKey(format, data, given, extractable, usages) {
  const algorithm = algorithmOf(given);
  const { name } = algorithm;
  const crv = { ECDH: algorithm.namedCurve, ECDSA: algorithm.namedCurve, Ed25519: name, X25519: name }[name];
  if (format === "jwk") checkJwkRestrictions(algorithm, data, extractable, [...usages]);
  const read = () => {
    const material = readKey(format, format === "jwk" ? data : viewOf(data).slice(), crv);
    // A public key must not become the secret of an HMAC.
    const wanted = KEY_TYPES[name] ?? "oct";
    if (material.kty !== wanted) fail("DataError", `${name} takes no key of the type ${material.kty}`);
    checkKeyParameters(algorithm, material);
    return material;
  };
  if (!ENGINE_ALGORITHMS.includes(name.toUpperCase())) {
    const material = read();
    const type = material.kty === "oct" ? "secret" : material.d ? "private" : "public";
    return makeKey(type, extractable, describeAlgorithm(algorithm, material), usages, material);
  }
  // The engine reads secrets from raw bytes only, and points from JSON Web Keys.
  const [as, from] = name === "HMAC" ? ["raw", writeKey("raw", read())]
    : format === "raw" ? ["jwk", read()] : [format, data];
  const key = await ofEngine.importKey.call(crypto.subtle, as, from, given, extractable, usages);
  if (extractable || key.type === "public") keyMaterial.set(key, read());
  return key;
}

/** Names of JSON Web Algorithms for secrets, by the name of an algorithm. */
const JWA = {
  "AES-GCM": (bits) => `A${bits}GCM`, "AES-CBC": (bits) => `A${bits}CBC`, "AES-CTR": (bits) => `A${bits}CTR`,
  "AES-KW": (bits) => `A${bits}KW`,
};

async function exportKey(format, key) {
  const material = keyMaterial.get(key);
  if (!key.extractable || !material) fail("InvalidAccessError", "the key is not extractable");
  const formats = { secret: ["raw", "jwk"], public: ["raw", "spki", "jwk"], private: ["pkcs8", "jwk"] }[key.type];
  if (!formats.includes(format)) fail("InvalidAccessError", `a ${key.type} key cannot be exported as ${format}`);
  if (format !== "jwk") return bufferOf(writeKey(format, material));
  const { kty, alg, key_ops: _, ext: __, ...rest } = material;
  const { name, hash, length } = key.algorithm;
  const bits = digestName(hash).slice(3);
  const known = name === "HMAC" ? `HS${bits}` : name === "RSASSA-PKCS1-v1_5" ? `RS${bits}` : name === "RSA-PSS" ? `PS${bits}`
    : JWA[name]?.(length);
  const named = known && !known.endsWith("S1") ? { alg: known } : {};
  return { kty, ...rest, ...named, key_ops: [...key.usages], ext: true };
}

/** Bits of a secret that is made anew. */
const secretBits = ({ name, length, hash }) =>
  length ?? (name === "HMAC" ? (/sha(384|512)/.test(digestName(hash)) ? 1024 : 512) : fail("OperationError", `${name} needs a length`));

async function generateKey(given, extractable, usages) {
  const algorithm = algorithmOf(given);
  const { name, namedCurve } = algorithm;
  if (name.startsWith("AES") || name === "HMAC") {
    if (secretBits(algorithm) % 8 !== 0) fail("OperationError", "the length of a key must be a multiple of 8");
    const secret = crypto.getRandomValues(new Uint8Array(secretBits(algorithm) / 8));
    return importKey("raw", secret, algorithm, extractable, usages);
  }
  const curve = namedCurve ?? name;
  if (!curves[curve]) fail("NotSupportedError", `functions make no keys of ${curve}: import one, such as by openssl genrsa`);
  const { d, ...rest } = secretKey(curve, curves[curve].utils.randomSecretKey());
  const [publicUses, privateUses] = [["verify"], ["sign", "deriveKey", "deriveBits"]].map((uses) => usages.filter((use) => uses.includes(use)));
  return {
    privateKey: await importKey("jwk", { ...rest, d }, algorithm, extractable, privateUses),
    publicKey: await importKey("jwk", rest, algorithm, true, publicUses),
  };
}

/** The key's material, if it may be used so. */
function materialFor(key, use, name) {
  if (!key.usages.includes(use) || key.algorithm.name !== name) fail("InvalidAccessError", `the key is not for ${use} by ${name}`);
  return keyMaterial.get(key);
}

/** Bytes of the salts of RSA-PSS. The node knows only those as long as the digest. */
const SALT_BYTES = { sha256: 32, sha384: 48, sha512: 64 };

/** RSA-PSS by its name in JSON Web Algorithms, if the node knows such salts. */
function pssName(digest, saltLength) {
  const bytes = SALT_BYTES[digest] ?? fail("NotSupportedError", `RSA-PSS is not supported with ${digest}`);
  if (Number(saltLength ?? bytes) !== bytes) {
    fail("NotSupportedError", `RSA-PSS with ${digest} takes a saltLength of ${bytes}, not ${saltLength}`);
  }
  return `PS${digest.slice(3)}`;
}

/** A signature that the engine lacks, by its name in JSON Web Algorithms. */
const signatureName = ({ name, hash }, { saltLength }) => (name === "RSA-PSS" ? pssName(digestName(hash), saltLength) : "EdDSA");

async function signData(given, key, data) {
  const algorithm = algorithmOf(given);
  if (!keyMaterial.has(key) || ENGINE_ALGORITHMS.includes(algorithm.name.toUpperCase())) {
    return ofEngine.sign.call(crypto.subtle, given, key, data);
  }
  const secret = writeKey("pkcs8", materialFor(key, "sign", algorithm.name));
  const signature = sign(signatureName(key.algorithm, algorithm), secret, viewOf(data).slice());
  return signature ? bufferOf(signature) : fail("OperationError", `the key cannot sign by ${algorithm.name}`);
}

async function verifyData(given, key, signature, data) {
  const algorithm = algorithmOf(given);
  if (!keyMaterial.has(key) || ENGINE_ALGORITHMS.includes(algorithm.name.toUpperCase())) {
    return ofEngine.verify.call(crypto.subtle, given, key, signature, data);
  }
  const material = materialFor(key, "verify", algorithm.name);
  return verify(signatureName(key.algorithm, algorithm), verifyingKey(material), viewOf(data).slice(), viewOf(signature).slice());
}

const AES_BLOCK_BYTES = 16;

/** AES-CTR in which only the last `length` bits of the counter block are incremented. */
function ctrWithLength(secret, counter, length) {
  const apply = (data) => {
    const values = 1n << BigInt(length);
    const first = bigIntOf(counter) % values;
    const blocks = BigInt(Math.ceil(data.length / AES_BLOCK_BYTES));
    if (blocks > values) throw new RangeError(`a counter of ${length} bits would repeat`);
    if (first + blocks <= values) return ciphers.ctr(secret, counter).encrypt(data);
    // The package would carry into the nonce, so restart it where the counter wraps to zero.
    const wrapAt = Number(values - first) * AES_BLOCK_BYTES;
    const nonce = bigIntOf(counter) - first;
    const wrapped = counter.map((_, at) => Number((nonce >> BigInt(8 * (AES_BLOCK_BYTES - 1 - at))) & 255n));
    return concatBytes([
      ciphers.ctr(secret, counter).encrypt(data.slice(0, wrapAt)), ciphers.ctr(secret, wrapped).encrypt(data.slice(wrapAt)),
    ]);
  };
  return { encrypt: apply, decrypt: apply };
}

/** A cipher of AES with the key and the options of a call. */
function cipherOf(algorithm, secret) {
  const { name, iv, counter, length = 64, additionalData = [], tagLength = 128 } = algorithm;
  if (name === "AES-GCM" && GCM_TAG_BYTES.includes(tagLength / 8)) {
    return gcmWithTag(secret, viewOf(iv).slice(), viewOf(additionalData).slice(), tagLength / 8);
  }
  if (name === "AES-CBC") return ciphers.cbc(secret, viewOf(iv).slice());
  if (name === "AES-KW") return ciphers.aeskw(secret);
  if (name === "AES-CTR" && length >= 1 && length <= 128) return ctrWithLength(secret, viewOf(counter).slice(), length);
  return fail("NotSupportedError", `${name} is not supported with these options`);
}

const crypting = (use, call) => async (given, key, data) => {
  const algorithm = algorithmOf(given);
  const cipher = cipherOf(algorithm, toBytes(materialFor(key, use, algorithm.name).k));
  try {
    return bufferOf(cipher[call](viewOf(data).slice()));
  } catch (error) {
    return fail("OperationError", error.message);
  }
};

async function deriveSecret(use, given, key, length) {
  const algorithm = algorithmOf(given);
  const { name, hash, salt, info, iterations } = algorithm;
  const material = materialFor(key, use, name) ?? fail("InvalidAccessError", "the key is not for deriving");
  if (/^(HKDF|PBKDF2)$/.test(name) && (!Number.isInteger(length) || length % 8 !== 0)) {
    fail("OperationError", `${name} needs a length in bits, a multiple of 8`);
  }
  if (name === "PBKDF2") return bufferOf(pbkdf(digestName(hash), toBytes(material.k), viewOf(salt).slice(), iterations, length / 8));
  if (name === "HKDF") return bufferOf(hkdf(digestName(hash), toBytes(material.k), viewOf(salt), viewOf(info), length / 8));
  const other = keyMaterial.get(algorithm.public);
  if (other?.crv !== material.crv) fail("InvalidAccessError", "the keys are of different curves");
  const shared = curves[material.crv].getSharedSecret(toBytes(material.d), pointOf(other));
  // Of a point, the first coordinate counts.
  const secret = material.kty === "EC" ? shared.slice(1) : shared;
  const bits = length ?? secret.length * 8;
  if (bits > secret.length * 8) fail("OperationError", `${material.crv} yields at most ${secret.length * 8} bits`);
  const kept = secret.slice(0, Math.ceil(bits / 8));
  if (bits % 8 !== 0) kept[kept.length - 1] &= 255 << (8 - (bits % 8));
  return bufferOf(kept);
}

const deriveBits = (given, key, length) => deriveSecret("deriveBits", given, key, length);

async function deriveKey(given, key, wanted, extractable, usages) {
  const target = algorithmOf(wanted);
  const length = /^(HKDF|PBKDF2)$/.test(target.name) ? null : secretBits(target);
  return importKey("raw", await deriveSecret("deriveKey", given, key, length), target, extractable, usages);
}

async function wrapKey(format, key, by, algorithm) {
  const exported = await exportKey(format, key);
  const data = format === "jwk" ? new TextEncoder().encode(JSON.stringify(exported)) : exported;
  return crypting("wrapKey", "encrypt")(algorithm, by, data);
}

async function unwrapKey(format, data, by, algorithm, ...rest) {
  const found = await crypting("unwrapKey", "decrypt")(algorithm, by, data);
  return importKey(format, format === "jwk" ? JSON.parse(new TextDecoder().decode(found)) : found, ...rest);
}

Object.assign(subtle, {
  importKey, exportKey, generateKey, deriveBits, deriveKey, wrapKey, unwrapKey, sign: signData, verify: verifyData,
  encrypt: crypting("encrypt", "encrypt"), decrypt: crypting("decrypt", "decrypt"),
});
