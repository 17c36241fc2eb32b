// Runs a function that is JavaScript source in Node, with the code that surrounds it in a node:
// what it gets there, without the half a minute that compiling the engine takes.
const { execFileSync } = require("node:child_process")
const {
  constants, createCipheriv, createDecipheriv, createHash, createHmac, createPrivateKey, pbkdf2Sync, sign,
} = require("node:crypto")
const { readFileSync } = require("node:fs")
const { join } = require("node:path")
const vm = require("node:vm")

const folder = join(__dirname, "../../../../api/support/wasm/javascript")
const LOCALES = ["en", "en-GB", "de", "fr", "nb", "pl", "ja", "hi", "th", "fa"]
// As `deploy/functions` puts them together.
const files = /javascript\/\{(.*)\}\.js/.exec(readFileSync(join(folder, "../../../../deploy/functions"), "utf8"))[1].split(",")
const engine = [
  // The engine has neither.
  "delete globalThis.Intl; delete String.prototype.normalize;",
  execFileSync(process.execPath, [join(folder, "locales.mjs"), ...LOCALES], { encoding: "utf8", maxBuffer: 1 << 26 }),
  ...files.map((name) => readFileSync(join(folder, `${name}.js`), "utf8")),
].join("\n").replace(/^import \{.*$|^export (?=(async )?function)/gm, "")

/** Packages of the engine that are made of Node's own modules. */
const PACKAGES = {
  "browserify-zlib": "zlib", "path-browserify": "path", "querystring-es3": "querystring", "readable-stream": "stream",
}

/** A time zone's parts of a date, as Node has them. */
const zonePart = (timeZone, time, timeZoneName) =>
  new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName }).formatToParts(time)
    .find(({ type }) => type === "timeZoneName").value

/** `aerodb:functions/system`, which a node offers. */
const system = {
  normalize: (text, form) => text.normalize(form),
  zoneName(name) {
    try {
      return new Intl.DateTimeFormat("en", { timeZone: name }).resolvedOptions().timeZone
    } catch {
      return undefined
    }
  },
  zoneOffset(name, time) {
    const [, sign, hours, minutes] = /^GMT([+-])(\d\d):(\d\d)/.exec(zonePart(name, time, "longOffset")) ?? [, "+", 0, 0]
    const seconds = (Number(hours) * 60 + Number(minutes)) * 60
    return [sign === "-" ? -seconds : seconds, zonePart(name, time, "short")]
  },
  zones: () => Intl.supportedValuesOf("timeZone"),
  digest: (algorithm, key, data) =>
    new Uint8Array((key ? createHmac(algorithm, key) : createHash(algorithm)).update(data).digest()),
  derive: (algorithm, secret, salt, iterations, bytes) =>
    new Uint8Array(pbkdf2Sync(secret, salt, iterations, bytes, algorithm)),
  seal(key, nonce, additional, data) {
    const cipher = createCipheriv(`aes-${key.length * 8}-gcm`, key, nonce).setAAD(additional)
    return new Uint8Array(Buffer.concat([cipher.update(data), cipher.final(), cipher.getAuthTag()]))
  },
  open(key, nonce, additional, data) {
    const cipher = createDecipheriv(`aes-${key.length * 8}-gcm`, key, nonce).setAAD(additional)
    cipher.setAuthTag(data.subarray(-16))
    try {
      return new Uint8Array(Buffer.concat([cipher.update(data.subarray(0, -16)), cipher.final()]))
    } catch {
      return undefined
    }
  },
  /** By RSA-PSS only. */
  sign(algorithm, secret, data) {
    const key = createPrivateKey({ key: Buffer.from(secret), format: "der", type: "pkcs8" })
    const padding = constants.RSA_PKCS1_PSS_PADDING
    const options = { key, padding, saltLength: constants.RSA_PSS_SALTLEN_DIGEST }
    return new Uint8Array(sign(`sha${algorithm.slice(2)}`, data, options))
  },
}

/** What the engine has of `crypto`. The code around a function adds the rest. */
function cryptoOfEngine() {
  const calls = ["digest", "importKey", "sign", "verify"]
  const members = calls.map((name) => [name, (...given) => crypto.subtle[name](...given)])
  return {
    getRandomValues: (into) => crypto.getRandomValues(into), randomUUID: () => crypto.randomUUID(),
    subtle: Object.create(Object.fromEntries(members)),
  }
}

/** The engine's `location`. It has its own prototype, because the code around a function changes it. */
function createLocation(url) {
  const prototype = Object.create(URL.prototype, Object.getOwnPropertyDescriptors(URL.prototype))
  return Object.setPrototypeOf(new URL(url), prototype)
}

/** The answer of `source` to `request`, what it printed, and the error that it reports if the
 * answer's stream fails. */
exports.call = async (source, variables, request) => {
  const printed = []
  const print = (...given) => printed.push(given.join(" "))
  let answer
  const report = {}
  const context = vm.createContext({
    AbortController, AbortSignal, ArrayBuffer, Blob, CryptoKey, DOMException, Error, Event, EventTarget, File, FormData,
    Headers, ReadableStream, ReferenceError, Request, Response, SyntaxError, TextDecoder, TextEncoder, TransformStream,
    TypeError, URL, URLSearchParams, Uint8Array, WritableStream, atob, btoa, clearInterval, clearTimeout, fetch,
    performance, queueMicrotask, setInterval, setTimeout, structuredClone, crypto: cryptoOfEngine(), ...system,
    location: createLocation(request.url),
    // The engine adds members to `events`, which must not change the module of this process.
    require: (name) => (name === "events" ? class extends require(name) {} : require(PACKAGES[name] ?? name)),
    console: { debug: print, error: print, info: print, log: print, trace: print, warn: print },
    start() {}, finish: (error) => { report.error = error }, isRead: () => true,
    getEnvironment: () => Object.entries({ ...variables, AERODB_FUNCTION_SOURCE: source }),
    addEventListener: (_, listen) => listen({ request, waitUntil() {}, respondWith: (given) => { answer = given } }),
  })
  context.self = context
  vm.runInContext(engine, context)
  return { answer: await answer, printed, report }
}
