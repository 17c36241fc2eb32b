// Silences the leader of a quickstart cluster and then a follower, while every kind of client has
// that node first in its list. The argument is the fault: `freeze` or `drop`.
const assert = require("node:assert/strict")
const { execFile, execSync, spawn, spawnSync } = require("node:child_process")
const fs = require("node:fs")
const { networkInterfaces, tmpdir } = require("node:os")
const { join } = require("node:path")
const { setTimeout: sleep } = require("node:timers/promises")
const { promisify } = require("node:util")
const { createClient } = require("@supabase/supabase-js")
const WebSocket = require("ws")
const { waitFor } = require("./production/wait.cjs")

assert.deepEqual(networkInterfaces(), {}, "run this script with `unshare --net`")
execSync("ip link set lo up")

const { AERODB_BIN, PATH } = process.env
const RECOVERY_MS_MAX = 5_000
const WRITE_INTERVAL_MS = 100
const IDS = [1, 2, 3]
const BALANCER_URL = "http://127.0.0.1:7480"
const getUrl = (id) => `http://127.0.0.1:740${id}`
// Each node runs in its own group, by which the packet filter recognizes its sockets.
const getGroup = (id) => 60_000 + id

const root = fs.mkdtempSync(join(tmpdir(), "silent-nodes-"))
const env = { PATH, HOME: root }
const children = {}
process.chdir(root)
process.on("SIGTERM", () => process.exit(1))
process.on("exit", (code) => {
  for (const child of Object.values(children)) child.kill("SIGKILL")
  spawnSync(AERODB_BIN, ["quickstart", "stop"], { env })
  if (code === 0) fs.rmSync(root, { recursive: true, maxRetries: 5 })
  else console.error(`the logs are in ${root}`)
})

const fault = {
  freeze: {
    inject: (id) => children[id].kill("SIGSTOP"),
    heal: (id) => children[id].kill("SIGCONT"),
  },
  drop: {
    // Packets are dropped on arrival, so that their sender gets no error.
    inject: (id) => execSync(`nft 'table ip fault {
      chain sent { type filter hook output priority 0; meta skgid ${getGroup(id)} ct mark set 1; }
      chain received {
        type filter hook input priority 0; ct mark 1 drop; tcp dport { 740${id}, 743${id}, 750${id} } drop;
      }
    }'`),
    heal: () => execSync("nft delete table ip fault"),
  },
}[process.argv[2]]

const run = async (file, ...args) => (await promisify(execFile)(file, args, { env })).stdout
const aerodb = (...args) => run(AERODB_BIN, ...args)

function startChild(name, file, args, options) {
  const log = fs.openSync(`${name}.log`, "w")
  children[name] = spawn(file, args, { env, stdio: ["ignore", log, log], ...options })
}

/** Runs the quickstart, and restarts its nodes as children. Returns the printed psql command. */
async function startCluster() {
  const printed = await aerodb("quickstart")
  await aerodb("quickstart", "stop")
  const peers = IDS.map((id) => `${id}=127.0.0.1:750${id}`).join()
  for (const id of IDS) {
    const line = `server --insecure --node-id ${id} --data-dir aerodb-quickstart/node-${id}/data
      --vault-key-file aerodb-quickstart/vault-key --peers ${peers} --peer-addr 127.0.0.1:750${id}
      --http-addr 127.0.0.1:740${id} --postgres-addr 127.0.0.1:743${id}`
    startChild(id, AERODB_BIN, line.split(/\s+/), { gid: getGroup(id) })
  }
  env.AERODB_TOKEN = fs.readFileSync("aerodb-quickstart/service-key", "utf8")
  env.AERODB_URL = IDS.map(getUrl).join()
  await aerodb("cluster", "wait-ready")
  startChild("haproxy", "haproxy", ["-db", "-f", join(__dirname, "../../../../deploy/packaging/haproxy.cfg")])
  // `writes` has no unique column of the client's, so a repeated write would add a row.
  await aerodb("sql", `create table writes (id bigint generated always as identity primary key, n int);
    create table counter (id int primary key, n int);
    insert into counter values (1, 0);
    alter table counter enable row level security;
    create policy readers on counter for select using (true);
    grant select on counter to anon;
    alter publication supabase_realtime add table writes, counter`)
  return printed.match(/PGPASSWORD=.*/)[0]
}

async function connect(urls, key) {
  const source = await (await fetch(`${getUrl(1)}/client.js`)).text()
  const { anyNode } = await import(`data:text/javascript,${encodeURIComponent(source)}`)
  const any = anyNode(urls, { WebSocket })
  return createClient(urls[0], key, { auth: { persistSession: false }, global: { fetch: any }, realtime: { transport: any } })
}

/** Subscribes on a client that sends no requests, so its socket must detect the fault itself. */
async function subscribe(urls, key, table) {
  const client = await connect(urls, key)
  const subscriber = { client, values: [], messages: [] }
  client.channel(table)
    .on("system", {}, (message) => subscriber.messages.push(message))
    .on("postgres_changes", { event: "*", schema: "public", table }, (change) => subscriber.values.push(change.new.n))
    .subscribe()
  await waitFor("the subscription", () => subscriber.messages.length > 0)
  return subscriber
}

let lastValue = 0

/** Silences node 1, and checks every client. */
async function checkRound({ leader, psql, publishableKey }) {
  await aerodb("cluster", "wait-ready")
  await aerodb("cluster", "promote", String(leader))
  await waitFor("HAProxy to use node 1", async () => {
    return (await fetch(`${BALANCER_URL}/health/ready`)).headers.get("aerodb-node") === "1"
  })
  const urls = IDS.map(getUrl)
  const key = env.AERODB_TOKEN
  const app = await connect(urls, key)
  const uploader = await connect(urls, key)
  const balanced = await connect([BALANCER_URL], key)
  const survivor = await connect([getUrl(2)], key)
  const subscriber = await subscribe(urls, key, "writes")
  const restricted = await subscribe(urls, publishableKey, "counter")
  const bucket = `leader-${leader}`
  assert.ifError((await uploader.storage.createBucket(bucket)).error)

  const firstValue = lastValue + 1
  const acknowledged = []
  const write = async (send) => {
    const n = ++lastValue
    await send(n)
    acknowledged.push(n)
    return n
  }
  const insert = (client) => write((n) => client.from("writes").insert({ n }).throwOnError())
  let isWriting = true
  const writers = Promise.all([app, balanced].map(async (client) => {
    for (; isWriting; await sleep(WRITE_INTERVAL_MS)) await insert(client)
  }))
  await waitFor("the first changes", () => subscriber.values.length > 3)

  fault.inject(1)
  const begun = Date.now()
  const balancedPsql = psql.replace(/@[^/]+/, "@127.0.0.1:7430")
  const clients = {
    "CLI status": () => aerodb("cluster", "status"),
    "CLI write": () => write((n) => aerodb("sql", `insert into writes (n) values (${n})`)),
    "anyNode write": () => insert(app),
    "anyNode upload": async () => assert.ifError((await uploader.storage.from(bucket).upload("a", "a")).error),
    "anyNode changes": async () => {
      const n = await insert(survivor)
      await waitFor("the change", () => subscriber.values.includes(n))
    },
    "anyNode changes of a closed table": async () => {
      for (const n of [-1, leader]) await survivor.from("counter").update({ n }).eq("id", 1).throwOnError()
      await waitFor("the missed changes", () => restricted.values.includes(leader))
    },
    // With one connection per node, one of them reaches the silent node.
    "HAProxy HTTP": () => Promise.all(IDS.map(() => insert(balanced))),
    "HAProxy psql": () => Promise.all(IDS.map(() => waitFor("psql", () => run("sh", "-c", balancedPsql)))),
    psql: async () => assert.match(await run("sh", "-c", psql), /27394/),
  }
  const durations = await Promise.all(Object.entries(clients).map(async ([name, use]) => {
    await use()
    return { name, ms: Date.now() - begun }
  }))
  console.log(`node ${leader} was the leader:`, durations)
  assert.deepEqual(durations.filter(({ ms }) => ms > RECOVERY_MS_MAX), [])
  assert.deepEqual(restricted.values, [-1, leader])
  assert.ok(restricted.messages.every(({ code }) => !code), "a client had to reload")

  // The node now receives the requests that its clients have abandoned.
  fault.heal(1)
  await aerodb("cluster", "wait-ready")
  isWriting = false
  await writers
  const last = await insert(app)
  await waitFor("the last change", () => subscriber.values.includes(last))
  const { data } = await app.from("writes").select("n").gte("n", firstValue).order("id").throwOnError()
  const stored = data.map(({ n }) => n)
  assert.deepEqual(subscriber.values, stored)
  assert.deepEqual(stored.sort(), acknowledged.sort())
  for (const { client } of [subscriber, restricted]) await client.removeAllChannels()
}

async function main() {
  const psql = await startCluster()
  const { key } = JSON.parse(await aerodb("api-key", "create", "app", "--kind", "publishable", "-o", "json"))
  for (const leader of [1, 2]) await checkRound({ leader, psql, publishableKey: key })
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
