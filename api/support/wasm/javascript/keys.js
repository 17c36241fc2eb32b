// Formats of keys for `crypto.subtle` and `node:crypto`. Each is read into a JSON Web Key and
// written from one: PKCS #8 and SPKI are ASN.1 in DER, of which keys take a few types only.

import { checkPoint, publicPoint } from "aerodb:functions/cryptography";
import { concatBytes } from "./web/idl.ts";

export const [INTEGER, BIT_STRING, OCTET_STRING, NULL, OBJECT_ID, SEQUENCE, CURVE_PART, PUBLIC_PART] = [2, 3, 4, 5, 6, 0x30, 0xa0, 0xa1];

/** The ids of algorithms and curves, as DER has them. */
export const OBJECT_IDS = {
  RSA: [42, 134, 72, 134, 247, 13, 1, 1, 1], EC: [42, 134, 72, 206, 61, 2, 1],
  "P-256": [42, 134, 72, 206, 61, 3, 1, 7], "P-384": [43, 129, 4, 0, 34], "P-521": [43, 129, 4, 0, 35],
  Ed25519: [43, 101, 112], X25519: [43, 101, 110],
};
const RSA_NUMBERS = ["n", "e", "d", "p", "q", "dp", "dq", "qi"];
export const COORDINATE_BYTES = { "P-256": 32, "P-384": 48, "P-521": 66 };

export const toBytes = (text) => Uint8Array.fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));
export const toText = (bytes) => bytes.toBase64({ alphabet: "base64url", omitPadding: true });

/** An element of DER. */
export function element(tag, ...parts) {
  const content = concatBytes(parts);
  const size = content.length;
  const length = size < 128 ? [size] : size < 256 ? [0x81, size] : [0x82, size >> 8, size & 255];
  return concatBytes([[tag, ...length], content]);
}

/** A positive number: DER takes a first byte above 127 for a sign. */
export function integer(bytes) {
  const first = bytes.findIndex((byte) => byte !== 0);
  const short = first < 0 ? [0] : bytes.slice(first);
  return element(INTEGER, short[0] > 127 ? [0] : [], short);
}

/** A number in a fixed length. */
export function fixedBytes(bytes, length) {
  const short = bytes.subarray(Math.max(0, bytes.length - length));
  return concatBytes([new Uint8Array(length - short.length), short]);
}

/** The elements within `bytes`, as `[tag, content]`. */
export function elements(bytes) {
  const found = [];
  for (let at = 0; at < bytes.length;) {
    const tag = bytes[at];
    let length = bytes[at + 1];
    at += 2;
    if (length > 128) {
      const end = at + length - 128;
      for (length = 0; at < end; at += 1) length = length * 256 + bytes[at];
    }
    if (!(at + length <= bytes.length)) throw new DOMException("the key is cut short", "DataError");
    found.push([tag, bytes.subarray(at, at + length)]);
    at += length;
  }
  return found;
}

const namedBy = (id) =>
  Object.keys(OBJECT_IDS).find((name) => OBJECT_IDS[name].length === id?.length && OBJECT_IDS[name].every((byte, at) => byte === id[at]));

/** Numbers of RSA, without the zero that is their sign. */
function rsaKey(numbers) {
  const texts = numbers.map(([, bytes]) => toText(bytes[0] === 0 && bytes.length > 1 ? bytes.subarray(1) : bytes));
  return { kty: "RSA", ...Object.fromEntries(texts.map((text, at) => [RSA_NUMBERS[at], text])) };
}

/** The public part of a key of a curve, from its point. */
function pointKey(crv, point) {
  const size = COORDINATE_BYTES[crv];
  const whole = checkPoint(crv, point);
  if (!size) return { kty: "OKP", crv, x: toText(whole) };
  return { kty: "EC", crv, x: toText(whole.subarray(1, size + 1)), y: toText(whole.subarray(size + 1)) };
}

/** The point of a key, as `raw` has it. */
export function pointOf({ crv, x, y }) {
  return COORDINATE_BYTES[crv] ? concatBytes([[4], toBytes(x), toBytes(y)]) : toBytes(x);
}

/** A whole key of a curve, from its secret. */
export function secretKey(crv, secret) {
  const point = publicPoint(crv, secret);
  return { ...pointKey(crv, point), d: toText(fixedBytes(secret, COORDINATE_BYTES[crv] ?? secret.length)) };
}

/** Reads a key; `crv` is the curve that one in raw bytes is of. */
export function readKey(format, data, crv) {
  if (format === "jwk") return { ...data };
  if (format === "raw") return crv ? pointKey(crv, data) : { kty: "oct", k: toText(data) };
  if (format !== "spki" && format !== "pkcs8") throw new TypeError(`unknown key format: ${format}`);
  const [[, whole] = []] = elements(data);
  const parts = elements(whole ?? new Uint8Array());
  const [[, algorithm], [, content]] = format === "spki" ? parts : parts.slice(1);
  const [[, id], [, curve] = []] = elements(algorithm);
  const [kind, named] = [namedBy(id), namedBy(curve)];
  if (!kind) throw new DOMException("keys of this algorithm are not supported", "NotSupportedError");
  const name = kind === "EC" ? named : kind;
  if (format === "spki") {
    const bits = content.subarray(1);
    return kind === "RSA" ? rsaKey(elements(elements(bits)[0][1])) : pointKey(name, bits);
  }
  const [[tag, inner]] = elements(content);
  if (kind === "RSA") return rsaKey(elements(inner).slice(1));
  return secretKey(name, tag === OCTET_STRING ? inner : elements(inner)[1][1]);
}

/** The formats of keys in PEM. Those of older programs are the inner part of the others. */
export const PEM = {
  "PRIVATE KEY": (der) => readKey("pkcs8", der),
  "PUBLIC KEY": (der) => readKey("spki", der),
  "RSA PRIVATE KEY": (der) => rsaKey(elements(elements(der)[0][1]).slice(1)),
  "RSA PUBLIC KEY": (der) => rsaKey(elements(elements(der)[0][1])),
  "EC PRIVATE KEY": (der) => {
    const [, [, secret], [, curve]] = elements(elements(der)[0][1]);
    return secretKey(namedBy(elements(curve)[0][1]), secret);
  },
  CERTIFICATE(der) {
    const parts = elements(elements(elements(der)[0][1])[0][1]);
    // The version comes first, in all but the oldest.
    const [, content] = parts[parts[0][0] === INTEGER ? 5 : 6];
    return readKey("spki", element(SEQUENCE, content));
  },
};

export function readPem(text) {
  const [, label, content] = /-----BEGIN ([A-Z ]+)-----([^-]*)-----END/.exec(text) ?? [];
  if (!PEM[label]) throw new TypeError("this is no key in PEM, such as -----BEGIN PRIVATE KEY-----, or it has a password");
  return PEM[label](toBytes(content.replace(/\s/g, "")));
}

export function writePem(label, der) {
  const lines = der.toBase64().match(/.{1,64}/g);
  return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`;
}

/** Writes a key in a format. */
export function writeKey(format, key) {
  if (format === "jwk") return { ...key };
  if (format === "raw") return key.kty === "oct" ? toBytes(key.k) : pointOf(key);
  const { kty, crv } = key;
  const ids = kty === "OKP" ? [crv] : kty === "EC" ? ["EC", crv] : ["RSA"];
  const end = kty === "RSA" ? [element(NULL)] : [];
  const algorithm = element(SEQUENCE, ...ids.map((name) => element(OBJECT_ID, OBJECT_IDS[name])), ...end);
  const numbers = (names) => names.map((name) => integer(toBytes(key[name])));
  if (format === "spki") {
    const content = kty === "RSA" ? element(SEQUENCE, ...numbers(["n", "e"])) : pointOf(key);
    return element(SEQUENCE, algorithm, element(BIT_STRING, [0], content));
  }
  const secret = {
    RSA: () => element(SEQUENCE, integer([0]), ...numbers(RSA_NUMBERS)),
    EC: () => {
      const point = element(PUBLIC_PART, element(BIT_STRING, [0], pointOf(key)));
      return element(SEQUENCE, integer([1]), element(OCTET_STRING, toBytes(key.d)), point);
    },
    OKP: () => element(OCTET_STRING, toBytes(key.d)),
  }[kty]();
  return element(SEQUENCE, integer([0]), algorithm, element(OCTET_STRING, secret));
}
