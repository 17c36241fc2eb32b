// The runtime of functions either follows an option as Node.js does, or throws. The `probe`
// functions run twice, in the runtime and in Node.js, so they use nothing from this file.
const assert = require("node:assert/strict")
const { generateKeyPairSync } = require("node:crypto")

function probeIntl() {
  const found = {}
  const record = (type, locale, options, method, ...given) => {
    found[JSON.stringify([type, locale, options, given])] = new Intl[type](locale, options)[method](...given)
  }
  const modes = ["ceil", "floor", "expand", "trunc", "halfCeil", "halfFloor", "halfExpand", "halfTrunc", "halfEven"]
  const numberOptions = [
    { style: "currency", currency: "USD", currencySign: "accounting" },
    { minimumFractionDigits: 2, maximumFractionDigits: 2, roundingIncrement: 5 },
    { minimumFractionDigits: 2, trailingZeroDisplay: "stripIfInteger", signDisplay: undefined },
    { maximumSignificantDigits: 2, maximumFractionDigits: 1, roundingPriority: "lessPrecision" },
    { notation: "scientific" }, { notation: "engineering" }, { notation: "compact" },
  ]
  for (const roundingMode of modes) {
    for (const options of numberOptions) {
      for (const value of [0, 9.999, 2.125, -2.125, -0.00004, 999999]) {
        record("NumberFormat", "en", { ...options, roundingMode }, "format", value)
      }
    }
  }
  const time = Date.UTC(2026, 6, 1)
  for (const style of ["long", "short", "narrow"]) {
    record("RelativeTimeFormat", "en", { style }, "format", -3, "month")
    record("ListFormat", "en", { style }, "format", ["a", "b", "c"])
    record("DateTimeFormat", "en", { timeZone: "UTC", era: style }, "format", time)
  }
  for (const locale of ["th", "th-u-ca-gregory"]) {
    record("DateTimeFormat", locale, { timeZone: "UTC", dateStyle: "long" }, "format", time)
  }
  for (const locale of ["en", "fr", "nb"]) {
    for (const value of [1, 2.5]) record("PluralRules", locale, { minimumFractionDigits: 1 }, "select", value)
  }
  record("Collator", "en", { ignorePunctuation: true }, "compare", "a-b", "ab")
  record("Collator", new Intl.Locale("en", { numeric: true }).toString(), {}, "compare", "a2", "a10")
  return found
}

async function probeCrypto(load, pems) {
  const node = load("node:crypto")
  const { promisify } = load("node:util")
  const outcome = async (call) => {
    try {
      return await call()
    } catch {
      return "throws"
    }
  }
  const hex = (bytes) => Buffer.from(bytes).toString("hex")
  const [key, iv] = [Buffer.alloc(32, 1), Buffer.alloc(12, 2)]
  const found = {}
  for (const authTagLength of [4, 12, 16]) {
    const cipher = node.createCipheriv("aes-256-gcm", key, iv, { authTagLength }).setAAD("ff", { encoding: "hex" })
    const sealed = cipher.update("hello", "utf8", "hex") + cipher.final("hex")
    const open = (tag) => outcome(() => {
      const decipher = node.createDecipheriv("aes-256-gcm", key, iv, { authTagLength }).setAAD(Buffer.from([255]))
      return decipher.setAuthTag(tag, "hex").update(sealed, "hex", "utf8") + decipher.final("utf8")
    })
    const tag = hex(cipher.getAuthTag())
    found[`tag of ${authTagLength}`] = [sealed, tag, await open(tag), await open("00".repeat(authTagLength))]
  }
  const words = node.randomFillSync(new Uint32Array(64), 1, 62)
  found.fill = [words[0], words[63], words.slice(32).some((word) => word > 2 ** 24)]
  found.overflow = await outcome(() => node.randomFillSync(new Uint8Array(4), 2, 3))
  found.integers = [await promisify(node.randomInt)(1), await promisify(node.randomInt)(5, 6), await outcome(() => node.randomInt(2, 2))]
  found.hmac = node.createHmac("sha256", "ff00", { encoding: "hex" }).update("a").digest("hex")
  found.outputLength = await outcome(() => node.createHash("sha256", { outputLength: 8 }))
  const rsa = node.createPrivateKey(pems.rsa)
  found.exponent = String(rsa.asymmetricKeyDetails.publicExponent)
  found.pkcs1 = [rsa, node.createPublicKey(rsa)].map((one) => one.export({ format: "pem", type: "pkcs1" }))
  const der = rsa.export({ format: "der", type: "pkcs1" })
  found.der = node.createPrivateKey({ key: hex(der), encoding: "hex", format: "der", type: "pkcs1" }).equals(rsa)
  found.sec1 = node.createPrivateKey({ key: pems.ec, format: "jwk" }).export({ format: "pem", type: "sec1" })
  const pss = { key: rsa, padding: node.constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 }
  found.signature = (await promisify(node.sign)("sha256", key, pss)).length

  const { subtle } = crypto
  const aes = await subtle.importKey("raw", key, "AES-GCM", false, ["encrypt"])
  found.tagLength = hex(await subtle.encrypt({ name: "AES-GCM", iv, tagLength: 96 }, aes, iv))
  const jwk = { kty: "oct", k: key.toString("base64url") }
  for (const limit of [{}, { ext: false }, { key_ops: ["decrypt"] }, { use: "sig" }]) {
    const imported = () => subtle.importKey("jwk", { ...jwk, ...limit }, "AES-GCM", true, ["encrypt"])
    found[JSON.stringify(limit)] = await outcome(async () => (await imported()).type)
  }
  const base = await subtle.importKey("raw", key, "HKDF", false, ["deriveKey"])
  found.usage = await outcome(() => subtle.deriveBits({ name: "HKDF", hash: "SHA-256", salt: iv, info: iv }, base, 8))
  found.curve = await outcome(() => subtle.importKey("jwk", pems.ec, { name: "ECDH", namedCurve: "P-384" }, true, ["deriveBits"]))

  const controller = new AbortController()
  const { signal } = controller
  const emitter = new (load("node:events"))()
  const waits = [load("node:timers/promises").setTimeout(60_000, 1, { signal }), load("node:events").once(emitter, "a", { signal })]
  controller.abort()
  found.aborted = await Promise.all(waits.map((wait) => wait.catch((error) => error.name)))
  return found
}

/** Concurrent and nested runs that wait in a seeded mix of ways. Returns the stores that they
 * read. */
async function probeContexts(load) {
  const { AsyncLocalStorage, AsyncResource } = load("node:async_hooks")
  const storage = new AsyncLocalStorage()
  let seed = 1
  const pick = (all) => all[(seed = (seed * 48271) % 2147483647) % all.length]
  class PromiseSubclass extends Promise {}
  const sleep = (type = Promise) => new type((resolve) => setTimeout(resolve, 0))
  // Promises that one run awaits and another resolves.
  let [shared, release] = []
  const rotate = () => {
    release?.()
    shared = new (pick([Promise, PromiseSubclass]))((resolve) => { release = resolve })
  }
  rotate()
  const timer = setInterval(rotate, 1)
  const waits = [
    () => 1, () => Promise.resolve(), () => sleep(), () => sleep(PromiseSubclass), () => shared, () => shared, rotate,
    () => ({ then: (resolve) => sleep().then(resolve) }), () => Promise.all([shared, 1]),
    () => Promise.reject(new Error("expected")).catch(() => {}),
    async () => {
      for await (const _ of (async function* () { yield 1; await sleep(); yield 2 })());
    },
  ]
  const found = {}
  const work = async (name, depth) => {
    const seen = new Set()
    const read = () => void seen.add(storage.getStore() ?? "none")
    const children = []
    for (let step = 0; step < 20; step += 1) {
      if (depth > 0 && step % 8 === 0) children.push(storage.run(`${name}.${step}`, work, `${name}.${step}`, depth - 1))
      await pick(waits)()
      read()
      children.push(shared.then(read), new Promise((resolve) => setTimeout(() => resolve(read()), 0)))
    }
    await Promise.all(children)
    read()
    found[name] = [...seen]
  }
  await Promise.all([...["a", "b", "c"].map((name) => storage.run(name, work, name, 2)), work("outside", 0)])
  clearInterval(timer)
  const read = () => storage.getStore()
  const [bound, snapshot] = storage.run("first", () => [AsyncResource.bind(read), AsyncLocalStorage.snapshot()])
  found.bound = storage.run("second", () => [bound(), snapshot(read), read()])
  found.after = read() ?? "none"
  return found
}

/** Node.js supports these, and the runtime must say that it does not. */
const UNSUPPORTED = [
  `new Intl.NumberFormat("en", { style: "currency", currency: "USD", currencyDisplay: "name" })`,
  `new Intl.NumberFormat("en-u-nu-arab")`,
  `new Intl.DateTimeFormat("en", { calendar: "hebrew" })`,
  `new Intl.DateTimeFormat("fa")`,
  `new Intl.DateTimeFormat("de", { era: "long" })`,
  `new Intl.DateTimeFormat("en", { hour: "numeric", dayPeriod: "long" })`,
  `new Intl.Collator("de-u-co-phonebk")`,
  `load("crypto").createPrivateKey(pems.rsa).export({ format: "pem", type: "pkcs8", cipher: "aes-256-cbc", passphrase: "a" })`,
  `load("querystring").parse("a=b", null, null, { decodeURIComponent: String })`,
  `load("zlib").gzipSync("a", { info: true })`,
  `load("https").request({ agent: new (load("https").Agent)({ ca: "a" }) })`,
  `await fetch("data:,a", { integrity: "sha256-a" })`,
]

/** `returned` runs the lines of a handler in the runtime. */
exports.check = async (returned) => {
  const pems = {
    rsa: generateKeyPairSync("rsa", { modulusLength: 2048, publicExponent: 65539 }).privateKey.export({ format: "pem", type: "pkcs8" }),
    ec: generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ format: "jwk" }),
  }
  const run = (lines) => returned(`const [load, pems] = [process.getBuiltinModule, ${JSON.stringify(pems)}]; ${lines}`)
  for (const probe of [probeIntl, probeCrypto, probeEcdh, probeContexts]) {
    assert.deepEqual(await run(`return (${probe})(load, pems)`), await probe(require, pems))
  }
  const errors = await run(`return Promise.all([${UNSUPPORTED.map((call) => `async () => ${call}`)}]
    .map((call) => call().then(() => "no error", (error) => error.message)))`)
  UNSUPPORTED.forEach((call, at) => assert.match(errors[at], /unsupported|supported only|not supported/, call))
}

async function probeEcdh(load) {
  const crypto = load("node:crypto")
  const [alice, bob] = [32, 12].map((bytes) => crypto.createECDH("prime256v1").setPrivateKey(Buffer.alloc(bytes, 1)))
  const invalid = [async () => alice.computeSecret(Buffer.alloc(65, 4)), async () => alice.setPrivateKey(Buffer.alloc(32))]
  return [
    alice.computeSecret(bob.getPublicKey("hex", "compressed"), "hex", "hex"), bob.getPrivateKey("hex"), bob.generateKeys().length,
    await Promise.all(invalid.map((call) => call().catch(() => "throws"))),
  ]
}
