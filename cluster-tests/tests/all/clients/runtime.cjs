// What functions find beside Deno's own calls: redirects, modules of Node.js, `Intl`, and bundles
// of all that.
const assert = require("node:assert/strict")
const { spawnSync } = require("node:child_process")
const { createHash, createHmac, pbkdf2Sync } = require("node:crypto")
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require("node:fs")
const http = require("node:http")
const { tmpdir } = require("node:os")
const { join } = require("node:path")
const options = require("./runtime-options.cjs")
const { called, listening, returned } = require("./probe.cjs")

async function followsRedirects() {
  const tells = async (request, response) => {
    let body = ""
    for await (const part of request) body += part
    const { authorization, "content-type": type } = request.headers
    response.end(JSON.stringify({ method: request.method, body, authorization, type }))
  }
  const away = await listening(tells)
  const url = await listening((request, response) => {
    const [, status, to] = /^\/(\d+)\/(.*)$/.exec(request.url) ?? []
    if (!status) return tells(request, response)
    request.resume()
    const location = { away: `${away}/end`, end: "/end", loop: request.url }[to]
    response.writeHead(Number(status), { location }).end()
  })
  const found = await returned(`
    const url = Deno.env.get("URL")
    const post = async (path) => {
      const options = { method: "POST", body: "hello", headers: { authorization: "Bearer x" } }
      return (await fetch(url + path, options)).json()
    }
    const error = (promise) => promise.then(() => "none", (failed) => failed.message)
    const [manual, end] = [await fetch(url + "/302/end", { redirect: "manual" }), await fetch(url + "/301/end")]
    return {
      changed: await post("/302/end"), same: await post("/307/end"), away: await post("/308/away"),
      manual: manual.status, end: [end.redirected, end.url === url + "/end"],
      loop: await error(fetch(url + "/302/loop")),
      refused: await error(fetch(url + "/302/end", { redirect: "error" })),
    }`, { URL: url })
  const again = { method: "POST", body: "hello", type: "text/plain;charset=UTF-8" }
  assert.deepEqual(found.changed, { method: "GET", body: "", authorization: "Bearer x" })
  assert.deepEqual(found.same, { ...again, authorization: "Bearer x" })
  // Keys of one server are not told another one.
  assert.deepEqual(found.away, again)
  assert.deepEqual([found.manual, found.end], [302, [true, true]])
  assert.match(found.loop, /more than 20 redirects/)
  assert.match(found.refused, /answered with a redirect/)
}

/** Runs in the runtime and in Node.js. */
async function probeHttpClient(http, url) {
  const send = (path, options, body) => new Promise((resolve) => {
    const request = http.request(url + path, options, (response) => {
      let text = ""
      response.on("data", (chunk) => (text += chunk))
      response.on("end", () => resolve([response.statusCode, response.headers["set-cookie"], text]))
    })
    request.on("timeout", () => request.destroy(new Error("timed out")))
    request.on("error", (error) => resolve(error.message)).end(body)
  })
  return [
    await send("/201?a=b", { method: "POST", auth: "a:b", headers: { "Content-Length": 5 }, timeout: 60_000 }, "hello"),
    await send("/302", {}),
    await send("/204", { method: "POST", headers: { "Content-Length": 0 } }),
    await send("/never", { timeout: 20 }),
  ]
}

async function sendsRequestsAsNodeDoes() {
  const url = await listening(async (request, response) => {
    if (request.url === "/never") return
    let body = ""
    for await (const part of request) body += part
    response.writeHead(Number.parseInt(request.url.slice(1)), { location: "/200", "set-cookie": ["a=1", "b=2"] })
    response.end([request.method, request.url, request.headers.authorization, body].join())
  })
  const found = await returned(`return (${probeHttpClient})(process.getBuiltinModule("http"), "${url}")`)
  assert.deepEqual(found, await probeHttpClient(http, url))
}

async function hasModulesOfNode() {
  const found = await returned(`
    const { createHash, createHmac, pbkdf2Sync, timingSafeEqual } = process.getBuiltinModule("node:crypto")
    const { promisify } = process.getBuiltinModule("util")
    await promisify(setTimeout)(1)
    return [
      Buffer.from("hi").toString("base64"), createHash("md5").update("a").update("b").digest("hex"),
      createHmac("SHA256", "key").update(Buffer.from("ä")).digest("base64"),
      pbkdf2Sync("secret", "salt", 10, 20, "sha512").toString("hex"),
      timingSafeEqual(Buffer.from("a"), Buffer.from("b")),
    ]`)
  assert.deepEqual(found, [
    "aGk=", createHash("md5").update("ab").digest("hex"), createHmac("sha256", "key").update("ä").digest("base64"),
    pbkdf2Sync("secret", "salt", 10, 20, "sha512").toString("hex"), false,
  ])
}

/** Each gives what Node gives. */
const WRITTEN = `
  date.toLocaleString("en-US", { timeZone: "UTC" })
  date.toLocaleDateString("en-GB", { timeZone: "Europe/Oslo", day: "numeric", month: "long" })
  date.toLocaleTimeString("en-GB", { timeZone: "Europe/Oslo" })
  date.toLocaleDateString("de-DE", { timeZone: "Asia/Tokyo", weekday: "long", year: "numeric", month: "long", day: "numeric" })
  date.toLocaleString("en-US", { timeZone: "America/New_York", dateStyle: "full", timeStyle: "long" })
  date.toLocaleString("fr", { timeZone: "Europe/Paris", dateStyle: "medium", timeStyle: "short" })
  date.toLocaleDateString("ja", { timeZone: "UTC", year: "numeric", month: "2-digit", day: "2-digit" })
  new Intl.DateTimeFormat("en-US", { timeZone: "Asia/Kolkata", hour: "numeric", minute: "2-digit" }).format(date)
  (1234.5).toLocaleString("de-DE", { style: "currency", currency: "EUR" })
  (-5).toLocaleString("en-US", { style: "currency", currency: "USD" })
  (1234567.891).toLocaleString("hi")
  (1234).toLocaleString("pl")
  new Intl.NumberFormat("fr", { style: "percent", maximumFractionDigits: 1 }).format(0.256)
  new Intl.NumberFormat("en", { notation: "compact" }).format(1234567)
  new Intl.RelativeTimeFormat("en", { numeric: "auto" }).format(-1, "day")
  new Intl.RelativeTimeFormat("de").format(-2, "hours")
  new Intl.ListFormat("en").format(["a", "b", "c"])
  new Intl.PluralRules("en", { type: "ordinal" }).select(22)
  ["z", "ä", "Z", "a", "o", "ö"].sort(new Intl.Collator("de").compare).join("")
  ["å", "z", "ø", "a", "æ"].sort((one, other) => one.localeCompare(other, "nb")).join("")
  ["a10", "a2"].sort(new Intl.Collator("en", { numeric: true }).compare).join("")
  "é".normalize("NFD").length`.trim().split(/\n\s*/)

async function writesAsPeopleDo() {
  const lines = `const date = new Date("2026-07-01T22:30:00Z"); return [${WRITTEN.join(",\n")}]`
  const [found, expected] = [await returned(lines), new Function(lines)()]
  WRITTEN.forEach((call, at) => assert.equal(found[at], expected[at], call))
}

/** A file as `aerodb function deploy` bundles it. */
function bundled(code) {
  const commands = join(__dirname, "../../../../node/src/tools/commands/function")
  const folder = mkdtempSync(join(tmpdir(), "function-"))
  const file = join(folder, "index.ts")
  writeFileSync(file, code)
  const input = ["packages", "import-map", "imports", "builtins", "source-map", "bundle"].map((name) => readFileSync(join(commands, `${name}.cjs`), "utf8"))
  const { status, stdout, stderr } = spawnSync(process.execPath, ["-", file], { input: input.join(""), encoding: "utf8" })
  rmSync(folder, { recursive: true })
  assert.equal(status, 0, stderr)
  return JSON.parse(stdout).code
}

async function bundlesModulesOfNode() {
  const code = bundled(`
    import { Buffer } from "node:buffer"
    import { createHmac } from "node:crypto"
    import { readFileSync } from "fs"
    import path from "path"
    await Promise.resolve(import.meta.env)
    const failure = () => {
      try {
        return readFileSync("a")
      } catch (error) {
        return (error as Error).message
      }
    }
    Deno.serve(() => Response.json([
      Buffer.from("hi").toString("base64"), createHmac("sha256", "k").update("x").digest("hex"), path.join("a", "../b"),
      "Ærø 1".match(/[\\p{L}_]+/u)?.[0], /^\\P{L}$/u.test("é"), failure(),
    ]))`)
  const mac = createHmac("sha256", "k").update("x").digest("hex")
  const [failure, ...others] = (await called(code)).toReversed()
  assert.deepEqual(others.toReversed(), ["aGk=", mac, "b", "Ærø", false])
  assert.match(failure, /functions have no node:fs \(readFileSync\)/)
}

exports.check = async () => {
  await followsRedirects()
  await sendsRequestsAsNodeDoes()
  await hasModulesOfNode()
  await writesAsPeopleDo()
  await options.check(returned)
  await bundlesModulesOfNode()
}
