// Edge Functions as people publish them, with their packages from npm: all are deployed by the
// command line, and called beside small copies of the services that they use.
const assert = require("node:assert/strict")
const { execFile } = require("node:child_process")
const { cpSync, existsSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } = require("node:fs")
const { tmpdir } = require("node:os")
const { join } = require("node:path")
const { promisify } = require("node:util")
const { createClient } = require("@supabase/supabase-js")
const ws = require("ws")
const { cases, compare, importMap, variables } = require("./edge-functions/cases.cjs")
const { dependencies } = require("./edge-functions/package.json")
const { listen } = require("./edge-functions/services.cjs")

const nodes = process.env.NODES.split(",")
const { AERODB_BIN, NODE_PATH, PUBLISHABLE_KEY, SERVICE_KEY } = process.env
/** Bundles that are made at a time, and calls. */
const AT_ONCE_MAX = 4

const client = (key) => createClient(nodes[0], key, { auth: { persistSession: false }, realtime: { transport: ws } })

/** Runs `task` for each item. Returns the errors by the item's name. */
async function each(items, name, task) {
  const [left, failed] = [[...items], {}]
  const work = async () => {
    for (let item = left.shift(); item !== undefined; item = left.shift()) {
      await task(item).catch((error) => { failed[name(item)] = error.stderr || error.message })
    }
  }
  await Promise.all(Array.from({ length: AT_ONCE_MAX }, work))
  return failed
}

/** A project with the functions, as `npm install` and `supabase functions new` leave it. */
function makeProject(url) {
  const project = mkdtempSync(join(tmpdir(), "edge-functions-"))
  const functions = join(project, "supabase/functions")
  symlinkSync(NODE_PATH, join(project, "node_modules"))
  cpSync(join(__dirname, "edge-functions"), functions, { recursive: true })
  writeFileSync(join(functions, "deno.json"), JSON.stringify(importMap(url)))
  const lines = Object.entries(variables(url)).map(([name, value]) => `${name}=${value}`)
  writeFileSync(join(project, "secrets.env"), lines.join("\n"))
  return { project, functions }
}

async function deployAll(url) {
  const { project, functions } = makeProject(url)
  const found = readdirSync(functions, { withFileTypes: true }).filter((one) => one.isDirectory() && !one.name.startsWith("_"))
  const names = found.map((one) => one.name)
  const failed = await each(names, String, async (name) => {
    const given = ["function", "deploy", join(functions, name), "--access", "public", "--env-file", join(project, "secrets.env")]
    const env = { ...process.env, AERODB_URL: nodes[0], AERODB_TOKEN: SERVICE_KEY }
    await promisify(execFile)(AERODB_BIN, given, { env })
  })
  rmSync(project, { recursive: true })
  return { failed, names }
}

/** Documents that functions read, and a user. */
async function prepare() {
  const admin = async (path, body) => {
    const headers = { authorization: `Bearer ${SERVICE_KEY}`, "content-type": "application/json" }
    const answer = await fetch(nodes[0] + path, { method: "POST", headers, body: JSON.stringify(body) })
    assert.ok(answer.ok, `${path}: ${await answer.text()}`)
  }
  const rows = {
    notes: [{ text: "hello" }], pages: [{ slug: "été" }, { slug: "about" }],
    shops: [{ name: "Bergen", at: [5.32, 60.39] }, { name: "Oslo", at: [10.75, 59.91] }, { name: "Rome", at: [12.5, 41.9] }],
    tokens: [{ id: "old", made: "2025-01-01T00:00:00Z" }, { id: "new", made: "2026-03-01T00:00:00Z" }],
  }
  const service = client(SERVICE_KEY)
  for (const [name, items] of Object.entries(rows)) {
    await admin("/admin/collections", { name })
    await service.from(name).insert(items).throwOnError()
  }
  await admin("/admin/collections/notes/policies", { name: "users", operation: "select", roles: ["authenticated"], using: {} })
  await service.storage.createBucket("avatars")
  const { data, error } = await client(PUBLISHABLE_KEY).auth.signUp({ email: "ada@example.com", password: "correct horse 9!" })
  assert.ifError(error)
  return data.session.access_token
}

async function call(name, [path, options]) {
  calls += 1
  const answer = await fetch(`${nodes[calls % nodes.length]}/functions/v1/${name}${path}`, { redirect: "manual", ...options })
  const bytes = Buffer.from(await answer.arrayBuffer())
  return { status: answer.status, headers: answer.headers, bytes, text: bytes.toString(), call }
}
let calls = 0

async function main() {
  const missing = Object.keys(dependencies).filter((name) => !existsSync(join(NODE_PATH, name)))
  assert.deepEqual(missing, [], `AERODB_NPM lacks ${missing.join(", ")}: run deploy/test to install them`)
  const url = await listen()
  const [token, { failed, names }] = await Promise.all([prepare(), deployAll(url)])
  assert.deepEqual(failed, {}, "not all functions can be deployed")
  const all = cases(url, { key: PUBLISHABLE_KEY, token })
  assert.deepEqual(names.filter((name) => !all.some(([one]) => one === name)), [], "functions that nobody calls")
  const wrong = await each(all, ([name]) => name, async ([name, given, expected]) => compare(await call(name, given), expected))
  assert.deepEqual(wrong, {})
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
