// Runs the commands of docs/getting-started/tutorial.md in one shell, on other ports. The first
// examples of the guides also need a quickstart, so they run on the same one.
const assert = require("node:assert/strict")
const { spawn, spawnSync } = require("node:child_process")
const fs = require("node:fs")
const { tmpdir } = require("node:os")
const { join } = require("node:path")
const { waitFor } = require("./wait.cjs")

const { AERODB_BIN, NODE_PATH, PATH } = process.env
// The quickstart needs consecutive ports, so they are below the range that the harness leases.
const port = 7_600 + (process.pid % 60) * 6
const readPage = (name) => fs.readFileSync(join(__dirname, `../../../../../docs/${name}.md`), "utf8")
  .replace(/:740(\d)/g, (_, node) => `:${port + Number(node) - 1}`)
const page = readPage("getting-started/tutorial")
const listBlocks = (language) => page.split("```" + language).slice(1).map((rest) => rest.split("```")[0])
const [start, define, install, runApp, readAnonymously, failOver, restrict, stop, ...others] = listBlocks("sh")
assert.deepEqual(others, [])

const root = fs.mkdtempSync(join(tmpdir(), "tutorial-"))
const env = { AERODB_BIN, NODE_PATH, PATH, HOME: root, AERODB_QUICKSTART_HTTP_PORT: port, AERODB_QUICKSTART_PEER_PORT: port + 3 }
process.chdir(root)
fs.writeFileSync("app.mjs", listBlocks("js")[0])
const shell = spawn("bash", ["-e"], { env, stdio: ["pipe", "pipe", "inherit"] })
let output = ""
shell.stdout.on("data", (chunk) => (output += chunk))
shell.on("exit", () => process.exit(1))
process.on("SIGTERM", () => process.exit(1))
process.on("exit", () => {
  // Without the nodes, the app fails and exits.
  spawnSync(AERODB_BIN, ["quickstart", "stop"], { env })
  fs.rmSync(root, { recursive: true })
})

async function run(script) {
  output = ""
  shell.stdin.write(`${script}\necho BLOCK_DONE\n`)
  await waitFor(script, () => output.includes("BLOCK_DONE"))
}

// Guides whose first example is SQL or shell commands, needs no other server, and ends by itself.
const GUIDES = [
  "access-control", "audit-log", "auth-email", "auth-hooks", "collections", "documents",
  "field-permissions", "indexes", "queries", "rate-limits", "references", "row-level-security",
  "schemas", "search", "sql-functions", "sql-indexes", "transactions", "views",
]

async function runGuideExamples() {
  await run(`curl() { command curl --silent --show-error --fail "$@"; }`)
  await run(`auth="Authorization: Bearer $AERODB_TOKEN"; aerodb collection create notes`)
  for (const guide of GUIDES) {
    const [, language, example] = readPage(`guides/${guide}`).match(/```(\w*)\n(.*?)```/s)
    console.error(`running the example of ${guide}.md`)
    await run(language === "sql" ? `aerodb sql -f - <<'SQL'\n${example}SQL` : `{ ${example}} </dev/null`)
  }
}

async function main() {
  await run(`aerodb() { "$AERODB_BIN" "$@"; }; npm() { ln -s "$NODE_PATH" node_modules; }`)
  for (const script of [start, define, install, runApp]) await run(script)
  await waitFor("a live update", () => /new task \d/.test(output))
  await run(readAnonymously)
  assert.match(output, /^\[\]/m)
  await runGuideExamples()
  await run(failOver)
  assert.match(output, /node 1 is now the leader/)
  output = ""
  await waitFor("live updates after the failover", () => output.match(/new task \d/g)?.length >= 2)
  await run(restrict)
  await run(stop)
}

main().then(() => process.exit(0), (error) => {
  console.error(error.stack, output)
  process.exit(1)
})
