// Devices with copies of a collection, whose networks come and go, beside an admin who changes
// documents and policies. In the end each has what its user may see, every accepted change was done
// once, and every refused one is reported. Run by `offline.rs`.
const assert = require("node:assert/strict")
const { createInterface } = require("node:readline")
const { createClient } = require("@supabase/supabase-js")
const { IDBFactory, IDBKeyRange } = require("fake-indexeddb")
const ws = require("ws")

const nodes = process.env.NODES.split(",")
const key = process.env.SERVICE_KEY
const ROUNDS = 150
const N_MAX = 100
/** Tasks that somebody has deleted, or tried to. */
const deleted = new Set()
/** Tasks whose `n` somebody has set to a valid value, or tried to. */
const corrected = new Set()

// The same numbers in each run: mulberry32.
let seed = Number(process.env.SEED ?? 1)
const below = (end) => {
  seed = (seed + 0x6d2b79f5) | 0
  let bits = Math.imul(seed ^ (seed >>> 15), 1 | seed)
  bits = (bits + Math.imul(bits ^ (bits >>> 7), 61 | bits)) ^ bits
  return ((bits ^ (bits >>> 14)) >>> 0) % end
}
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

async function until(what, check, ms = 60_000) {
  const end = Date.now() + ms
  for (;;) {
    const problem = await check().catch((error) => error)
    if (!problem) return
    if (Date.now() > end) throw new Error(`${what}: not within ${ms} ms: ${problem}`)
    await pause(50)
  }
}

// Has the test do something to the nodes.
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
async function ask(what) {
  console.log(what)
  await lines.next()
}

const anyNode = (url) => {
  const { pathname, search } = new URL(url)
  return nodes[Math.floor(Math.random() * nodes.length)] + pathname + search
}

/** Asks until the cluster has a leader. */
async function admin(method, path, body) {
  const headers = { authorization: `Bearer ${key}`, "content-type": "application/json" }
  let answer
  await until(`${method} ${path}`, async () => {
    answer = await fetch(anyNode(nodes[0] + path), { method, headers, body: body && JSON.stringify(body) })
    return answer.status >= 500 && `${answer.status} ${await answer.text()}`
  })
  return { status: answer.status, body: await answer.json().catch(() => null) }
}

class Device {
  isOnline = true
  tasks = []

  constructor(name, module) {
    Object.assign(this, { name, module })
  }

  async signIn(email, isNew) {
    const call = async (input, init) => {
      if (!this.isOnline) throw new TypeError("there is no network")
      return fetch(anyNode(typeof input === "string" ? input : input.url), init)
    }
    this.app = createClient(nodes[0], process.env.PUBLISHABLE_KEY, {
      global: { fetch: call },
      auth: { persistSession: false, autoRefreshToken: false },
      realtime: { transport: ws },
    })
    const credentials = { email, password: "correct horse" }
    const { data, error } = await this.app.auth[isNew ? "signUp" : "signInWithPassword"](credentials)
    assert.equal(error, null)
    this.token = data.session.access_token
    this.user = data.user.id
  }

  async open() {
    this.todos = await this.module.offline(this.app, "todos", { filter: { archived: false }, pollMs: 300 })
  }

  /** Does something that people do. */
  async act(round) {
    const mine = await this.todos.list()
    const one = mine[below(mine.length || 1)]
    const task = `${this.name} ${round}`
    const isRefused = below(12) === 0
    // Another change may arrive between the look and the deed.
    const gone = (error) => assert.match(String(error), /document ".*" not found/)
    switch (below(8)) {
      case 0:
      case 1:
      case 2:
        this.tasks.push({ task, isRefused })
        await this.todos.insert({ task, archived: false, n: isRefused ? N_MAX + 1 : below(N_MAX) })
        break
      case 3:
        if (!one) break
        corrected.add(one.task)
        await this.todos.update(one.id, { n: below(N_MAX) }).catch(gone)
        break
      case 4:
        if (one) await this.todos.update(one.id, { [`field${below(3)}`]: task }).catch(gone)
        break
      case 5:
        if (!one) break
        deleted.add(one.task)
        await this.todos.delete(one.id).catch(gone)
        break
      case 6:
        this.isOnline = !this.isOnline
        break
      default:
        this.todos.close()
        await this.open()
    }
  }
}

async function adminActs(round) {
  const { body } = await admin("GET", "/api/todos?limit=1000")
  const one = body.items[below(body.items.length || 1)]
  switch (below(7)) {
    case 0:
      await admin("PATCH", `/api/todos/${one?.id ?? "none"}`, { $set: { shared: below(2) === 0 } })
      break
    case 1:
      await admin("PATCH", `/api/todos/${one?.id ?? "none"}`, { $set: { archived: below(2) === 0 } })
      break
    case 2:
      await admin("PATCH", `/api/todos/${one?.id ?? "none"}`, { $set: { field0: `admin ${round}` } })
      break
    case 3:
      deleted.add(one?.task)
      await admin("DELETE", `/api/todos/${one?.id ?? "none"}`)
      break
    case 4: {
      const shared = { name: "shared", operation: "all", using: { shared: true } }
      const path = "/admin/collections/todos/policies"
      const { status } = await admin("DELETE", `${path}/shared`)
      if (status === 404) await admin("POST", path, shared)
      break
    }
    default:
  }
}

async function main() {
  const schema = { type: "object", properties: { n: { type: "integer", maximum: N_MAX } } }
  // Copies that were away for long find their history deleted.
  const history = { revisions_max: 40 }
  const collection = { name: "todos", schema, history, client_history: true, defaults: { owner: "$auth.uid" } }
  assert.equal((await admin("POST", "/admin/collections", collection)).status, 201)
  const own = { name: "own", operation: "all", using: { owner: "$auth.uid" } }
  assert.equal((await admin("POST", "/admin/collections/todos/policies", own)).status, 201)

  const text = await (await fetch(`${nodes[0]}/offline.js`)).text()
  globalThis.IDBKeyRange = IDBKeyRange
  const devices = []
  for (const [name, email] of [["phone", "ada"], ["laptop", "ada"], ["tablet", "bob"]]) {
    // Each has a disk, and the library, of its own.
    globalThis.indexedDB = new IDBFactory()
    delete globalThis[Symbol.for("Dexie")]
    const module = await import(`data:text/javascript,${encodeURIComponent(`${text}\n// ${name}`)}`)
    const device = new Device(name, module)
    await device.signIn(`${email}@devices.example`, name !== "laptop")
    await device.open()
    devices.push(device)
  }
  for (let round = 0; round < ROUNDS; round += 1) {
    await devices[below(devices.length)].act(round)
    if (below(3) === 0) await adminActs(round)
    if (below(4) === 0) await pause(below(40))
    if (round === 50 || round === 100) await ask("kill the leader")
  }

  for (const device of devices) device.isOnline = true
  const plain = (documents) =>
    documents
      .map((document) => Object.fromEntries(Object.entries(document).sort()))
      .sort((a, b) => (a.id < b.id ? -1 : 1))
  const isSent = async (device) => {
    await device.todos.sync()
    const { unsent } = await device.todos.status()
    return unsent > 0 && `${device.name} has ${unsent} changes`
  }
  for (const device of devices) await until("changes are sent", () => isSent(device))
  for (const device of devices) {
    await until(`${device.name} has what its user may see`, async () => {
      await isSent(device)
      const headers = { authorization: `Bearer ${device.token}`, apikey: process.env.PUBLISHABLE_KEY }
      const filter = encodeURIComponent('{"archived":false}')
      const answer = await fetch(`${nodes[0]}/api/todos?limit=1000&filter=${filter}`, { headers })
      const expected = plain((await answer.json()).items)
      assert.deepEqual(plain(await device.todos.list()), expected)
    })
  }

  // Deleted documents are in nobody's copy; what is there, is there once.
  const { items } = (await admin("GET", "/api/todos?limit=1000")).body
  const tasks = items.map(({ task }) => task)
  assert.equal(new Set(tasks).size, tasks.length, "a change was done twice")
  for (const device of devices) {
    const problems = await device.todos.problems()
    const refused = problems.filter(({ kind }) => kind === "refused")
    for (const { task, isRefused } of device.tasks) {
      if (isRefused) {
        // The server validates the final state of a draft that was corrected or deleted offline.
        const isStored = tasks.includes(task)
        assert.ok(!isStored || corrected.has(task), `${task} breaks the schema`)
        const isReported = refused.some(({ mine }) => mine?.task === task)
        assert.ok(isStored || isReported || deleted.has(task), `${task} was refused in silence`)
      } else assert.ok(tasks.includes(task) || deleted.has(task), `${task} is lost`)
    }
    for (const { reason } of refused) assert.ok(reason, "a refusal has a reason")
    device.todos.close()
  }
  console.error(`${items.length} documents, ${devices.map(({ tasks }) => tasks.length)} inserts`)
}

main().then(
  () => process.exit(0),
  (error) => {
    console.error(error)
    process.exit(1)
  },
)
