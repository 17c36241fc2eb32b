// Runs the commands of docs/getting-started/production.md, and probes the app locally, on the three
// nodes and on a quickstart cluster. The hosts are loopback addresses, so the cluster's own CA
// replaces Let's Encrypt, and each machine's file system is a directory.
const assert = require("node:assert/strict")
const { execFile, spawn, spawnSync } = require("node:child_process")
const { once } = require("node:events")
const fs = require("node:fs")
const { createServer } = require("node:net")
const { tmpdir } = require("node:os")
const { join } = require("node:path")
const { createInterface } = require("node:readline")
const { promisify } = require("node:util")
const { waitFor } = require("./wait.cjs")

const { AERODB_BIN, HTTPS_PORT, LOCAL_PORT, NODE_PATH, PATH, PEER_PORT } = process.env
const HOSTS = ["db1", "db2", "db3"]
const SHELL_FUNCTIONS = `aerodb() { "$AERODB_BIN" "$@"; }; ssh() { :; }; scp() { cp "\${@/root@/}"; }`

const page = fs.readFileSync(join(__dirname, "../../../../../docs/getting-started/production.md"), "utf8")
const listBlocks = (language) => page.split("```" + language + "\n").slice(1).map((rest) => rest.split("```")[0].trim())
const [start, init, install, setSecrets, scheduleBackups, deploy, ...others] = listBlocks("sh")
assert.deepEqual(others, [])
assert.equal(listBlocks("sh").join("\n").match(/^\s*aerodb /gm).length, 5)

const root = fs.mkdtempSync(join(tmpdir(), "production-"))
const mailFile = join(root, "email.txt")
const env = { AERODB_BIN, NODE_PATH, PATH, HOME: root, SMTP_PASSWORD: "p@ss/word" }
const nodes = []
process.chdir(root)
process.on("SIGTERM", () => process.exit(1))
process.on("exit", (code) => {
  for (const node of nodes) node.kill("SIGKILL")
  for (const args of [["stop"], ["quickstart", "stop"]]) spawnSync(AERODB_BIN, args, { env })
  if (code === 0) fs.rmSync(root, { recursive: true })
  else console.error(`the logs are in ${root}`)
})

const execute = promisify(execFile)
const run = (script) => execute("bash", ["-ec", `${SHELL_FUNCTIONS}\n${script}`], { env })
const runJson = async (command) => JSON.parse((await run(`${command} -o json`)).stdout)
const probe = (backend) => execute(process.execPath, [join(__dirname, "probes.cjs"), JSON.stringify(backend)], { env })

const smtp = createServer((socket) => {
  const replies = { EHLO: "250-test\r\n250 AUTH PLAIN", AUTH: "235 ok", DATA: "354 ok", QUIT: "221 ok" }
  let message = null
  socket.on("error", () => {}).write("220 test\r\n")
  createInterface({ input: socket, crlfDelay: Infinity }).on("error", () => {}).on("line", (line) => {
    if (message && line !== ".") return message.push(line)
    if (message) fs.writeFileSync(mailFile, message.join("\r\n"))
    message = line === "DATA" ? [] : null
    socket.write(`${replies[line.slice(0, 4)] ?? "250 ok"}\r\n`)
  })
})

/** Writes the project's configuration, with the page's remote section for the cluster at `url`. */
function configure(url) {
  const remote = listBlocks("toml")[0]
    .replace("https://db.example.com", url)
    .replace("smtp.example.com", "127.0.0.1")
    .replace("587", smtp.address().port)
  const api = `[api]\nport = ${LOCAL_PORT}\nauto_expose_new_tables = false`
  const rest = fs.readFileSync(join(__dirname, "supabase/config.toml"), "utf8")
  fs.writeFileSync("supabase/config.toml", [api, rest, remote].join("\n"))
}

async function checkLocalNode() {
  await run(start)
  const { API_URL, PUBLISHABLE_KEY, SECRET_KEY } = await runJson("aerodb status")
  await probe({ url: API_URL, key: PUBLISHABLE_KEY, serviceKey: SECRET_KEY, siteUrl: "http://localhost:3000", secret: "local" })
  await run("aerodb stop")
}

async function startNodes() {
  const hosts = HOSTS.map((host, index) => `${host}=127.0.0.${index + 1}`).join(" ")
  const ports = `--http-port ${HTTPS_PORT} --peer-port ${PEER_PORT}`
  const local = init.replace(/db1 db2 db3 .*/s, `${hosts} ${ports}`)
  assert.notEqual(local, init)
  await run(local)
  for (const host of HOSTS) fs.mkdirSync(`${host}:/etc/aerodb/certs`, { recursive: true })
  await run(install)
  for (const host of HOSTS) {
    const file = `${host}:/etc/aerodb/aerodb.toml`
    fs.writeFileSync(file, fs.readFileSync(file, "utf8").replaceAll('"/', `"${root}/${host}:/`))
    const log = fs.openSync(`${host}.log`, "w")
    nodes.push(spawn(AERODB_BIN, ["server", "--config", file], { env, stdio: ["ignore", log, log] }))
  }
  env.AERODB_CA = env.NODE_EXTRA_CA_CERTS = join(root, "aerodb-certs/ca.crt")
  await waitFor("the nodes", () => run("aerodb cluster wait-ready --config db1:/etc/aerodb/aerodb.toml"))
}

/** Runs the page's remaining commands and the probes. Returns the flags that name the cluster. */
async function deployAndProbe(url, keyFile) {
  const adapt = (command) => command
    .replace(/https:\/\/db\.example\.com\S*/, url)
    .replace("aerodb-certs/service-key", keyFile)
    .replace("/srv/aerodb-backups", join(root, "backups"))
  configure(url)
  await run(adapt(setSecrets))
  await run(adapt(scheduleBackups))
  const { stdout, stderr } = await run(`${adapt(deploy)} --yes`)
  assert.match(stderr, /Still missing for production:.*public_url points to localhost/s)
  const key = (stdout + stderr).match(/(?:PUBLISHABLE|ANON)_KEY="?([\w.-]+)/)[1]
  const urls = stdout.match(/^AERODB_URLS=(.*)/m)[1].split(",")
  assert.equal(new Set(urls).size, HOSTS.length)
  for (const line of listBlocks("js")[0].split("\n").slice(1)) assert.ok(stdout.includes(line), line)
  fs.writeFileSync(mailFile, "")
  await probe({ url, urls, key, mailFile, siteUrl: "https://app.example.com", secret: "production" })
  return `--url ${url} --token-file ${keyFile}`
}

/** The kinds in the readiness list, except those that depend on the build or on timing. */
async function listIssues(flags) {
  const { readiness } = await runJson(`aerodb db advisors ${flags}`)
  // The cron job can run between its migration and the deployment of its function.
  return readiness.map(({ kind }) => kind).filter((kind) => !["development_build", "failing_sql_requests"].includes(kind))
}

async function checkThreeNodes(url) {
  await startNodes()
  const flags = await deployAndProbe(url, "aerodb-certs/service-key")
  assert.deepEqual(await listIssues(flags), ["urls"])
  await run(`aerodb sql "select vault.create_secret('s'), cron.schedule('1 seconds', 'select 1 / 0')" ${flags}`)
  await run(`aerodb secrets unset REPORT_SECRET ${flags}`)
  await waitFor("the failing job", async () => (await listIssues(flags)).includes("failing_cron_job"))
  assert.deepEqual(await listIssues(flags), ["urls", "missing_secrets", "failing_cron_job"])
  await Promise.all(nodes.map((node) => node.kill("SIGKILL") && once(node, "exit")))
}

async function checkQuickstart() {
  // It needs consecutive ports, so they are below the range that the harness leases.
  const port = 8_100 + (process.pid % 140) * 6
  const started = await runJson(`aerodb quickstart --http-port ${port} --peer-port ${port + 3}`)
  const flags = await deployAndProbe(started.urls[0], started.service_key_file)
  assert.deepEqual(await listIssues(flags), ["tls", "urls"])
}

async function main() {
  await once(smtp.listen(0, "127.0.0.1"), "listening")
  fs.cpSync(join(__dirname, "supabase"), "supabase", { recursive: true })
  fs.writeFileSync("supabase/functions/.env", "REPORT_SECRET=local")
  fs.writeFileSync("functions.env", "REPORT_SECRET=production")
  fs.mkdirSync("backups")
  const url = `https://127.0.0.1:${HTTPS_PORT}`
  configure(url)
  await checkLocalNode()
  await checkThreeNodes(url)
  await checkQuickstart()
}

main().then(() => process.exit(0), (error) => {
  console.error(error.stack, error.cause ?? "")
  process.exit(1)
})
