// Functions by supabase-js, at each of three nodes; deployed, changed and watched at others.
const assert = require("node:assert/strict")
const { readFileSync } = require("node:fs")
const { join } = require("node:path")
const { createClient } = require("@supabase/supabase-js")
const ws = require("ws")

const nodes = process.env.NODES.split(",")
const key = process.env.SERVICE_KEY
const guest = readFileSync(join(__dirname, "../../../../api/support/wasm/tests/guest.wasm"))
let calls = 0

async function admin(method, path, body, type = "application/json") {
  calls += 1
  const answer = await fetch(nodes[calls % nodes.length] + path, {
    method,
    headers: { authorization: `Bearer ${key}`, "content-type": type },
    body: type === "application/json" && body !== undefined ? JSON.stringify(body) : body,
  })
  const text = await answer.text()
  assert.ok(answer.ok, `${method} ${path}: ${answer.status} ${text}`)
  return text ? JSON.parse(text) : undefined
}

async function until(what, condition) {
  const end = Date.now() + 20_000
  for (;;) {
    const found = await condition()
    if (found) return found
    assert.ok(Date.now() < end, `${what}: not in 20 s`)
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
}

const client = (url) => createClient(url, process.env.PUBLISHABLE_KEY, {
  auth: { persistSession: false }, realtime: { transport: ws },
})

/** A function with supabase-js inside reads the documents of its caller, by the policies. */
async function readsAsItsCaller() {
  const bundled = readFileSync(require.resolve("@supabase/supabase-js").replace(/dist.*/, "dist/umd/supabase.js"), "utf8")
  const read = `${bundled};
    Deno.serve(async (request) => {
      const headers = { Authorization: request.headers.get("Authorization") }
      const client = supabase.createClient(Deno.env.get("SUPABASE_URL"), Deno.env.get("SUPABASE_ANON_KEY"), { global: { headers } })
      return Response.json(await client.from("diaries").select("text"))
    })`
  await admin("PUT", "/admin/functions/read", read, "text/javascript")
  await admin("POST", "/admin/collections", { name: "diaries" })
  await admin("POST", "/admin/collections/diaries/policies", { name: "own", operation: "all", roles: ["authenticated"], using: { owner: "$auth.uid" } })
  for (const [at, name] of ["ada", "bob"].entries()) {
    const url = nodes[at]
    const { data, error } = await client(url).auth.signUp({ email: `${name}@example.com`, password: "correct horse 9!" })
    assert.ifError(error)
    await admin("POST", "/api/diaries", { text: `of ${name}`, owner: data.user.id })
    const headers = { Authorization: `Bearer ${data.session.access_token}` }
    const answer = await fetch(`${url}/functions/v1/read`, { headers })
    assert.deepEqual((await answer.json()).data, [{ text: `of ${name}` }])
  }
}

async function main() {
  const deployed = await admin("PUT", "/admin/functions/guest", guest, "application/wasm")
  assert.deepEqual(deployed, { name: "guest", version: 1, size: guest.length })
  await admin("PATCH", "/admin/functions/guest", { env: { SECRET: "sesame-1234" }, limits: { cpu_ms_max: 300, memory_bytes_max: 1 << 22 } })
  // The guest keeps the events of triggers in `effects`.
  for (const name of ["notes", "effects"]) await admin("POST", "/admin/collections", { name })
  await admin("POST", "/api/notes", { id: "a", text: "hello" })

  for (const node of nodes) {
    const { functions } = client(node)
    const call = async (path, options) => {
      const { data, error } = await functions.invoke(`guest${path}`, options)
      return error ? { name: error.name, body: await error.context.text(), status: error.context.status } : data
    }
    assert.equal(await call("/hello"), "hello\n")
    assert.deepEqual(await call("/echo?json", { body: { n: 1, list: ["ä"] } }), { n: 1, list: ["ä"] })
    const bytes = new Uint8Array(300_000).map((_, at) => at % 251)
    const blob = await call("/echo", { body: bytes.buffer })
    assert.deepEqual(new Uint8Array(await blob.arrayBuffer()), bytes)
    assert.deepEqual(await call("/teapot"), { name: "FunctionsHttpError", body: "hello\n", status: 418 })

    // Its own node's API, by the key of the call.
    const url = `${node}/functions/v1/guest/fetch/api/notes/a`
    const own = await fetch(url, { method: "POST", headers: { apikey: process.env.PUBLISHABLE_KEY } })
    assert.equal((await own.json()).text, "hello")
    // By the caller's: nobody has opened the collection.
    assert.ok([401, 403, 404].includes((await call("/fetch/api/notes/a")).status))

    const ends = { loop: "cpu_ms_max (300)", memory: "memory_bytes_max (4194304)", recurse: "stack_bytes_max", trap: "unreachable", none: "without a response" }
    const reading = Promise.all(Object.entries(ends).map(async ([path, limit]) => {
      const failed = await call(`/${path}`)
      assert.equal(failed.name, "FunctionsRelayError", JSON.stringify(failed))
      assert.ok(JSON.parse(failed.body).detail.includes(limit), `${path}: ${failed.body}`)
    }))
    // Meanwhile others are answered.
    assert.equal((await fetch(`${node}/api/notes/a`, { headers: { apikey: key } })).status, 200)
    await reading
  }

  const at = async (node) => (await client(node).functions.invoke("guest/version")).data
  assert.equal((await admin("PUT", "/admin/functions/guest", guest, "application/wasm")).version, 2)
  await until("the second version everywhere", async () => (await Promise.all(nodes.map(at))).every((said) => said === "2hello\n"))
  assert.equal((await admin("POST", "/admin/functions/guest/rollback", {})).version, 1)
  await until("the first one again", async () => (await Promise.all(nodes.map(at))).every((said) => said === "1hello\n"))

  // Changes cause calls, and nobody reads a secret in what was printed.
  await admin("PATCH", "/admin/functions/guest", { triggers: [{ kind: "database", collection: "notes", events: ["insert"] }] })
  for (const id of ["b", "c", "d"]) await admin("POST", "/api/notes", { id })
  await admin("PATCH", "/api/notes/b", { n: 1 })
  await until("three calls for three documents", async () => {
    const { items } = await admin("GET", "/admin/functions/guest/invocations?limit=1000")
    const caused = items.filter((one) => one.cause === "database")
    assert.ok(caused.length <= 3 && caused.every((one) => one.status === 201), JSON.stringify(caused))
    return caused.length === 3
  })
  await client(nodes[1]).functions.invoke("guest/print")
  const { items } = await until("the printed line", async () => {
    const lines = await admin("GET", "/admin/functions/guest/logs?limit=1000")
    return lines.items.some((line) => line.stream === "stdout") && lines
  })
  assert.ok(items.some((line) => line.text === "the secret is ***"), JSON.stringify(items))
  assert.ok(!JSON.stringify([items, await admin("GET", "/admin/functions")]).includes("sesame"))

  await readsAsItsCaller()

  await admin("DELETE", "/admin/functions/guest")
  const { error } = await client(nodes[2]).functions.invoke("guest")
  assert.equal(error.name, "FunctionsRelayError")
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
