// Runs the commands of docs/getting-started/tutorial.md in one shell, on other ports. The first
// examples of the guides also need a quickstart, so they run on the same one.
const assert = require("node:assert/strict")
const fs = require("node:fs")
const { QuickstartShell, listBlocks } = require("./shell.cjs")
const { waitFor } = require("./wait.cjs")

const shell = new QuickstartShell(7_600)
const page = shell.readPage("getting-started/tutorial")
const [start, define, install, runApp, readAnonymously, failOver, stop, ...others] = listBlocks(page, "sh")
assert.deepEqual(others, [])
fs.writeFileSync("app.mjs", listBlocks(page, "js")[0])

// Guides whose first example is SQL or shell commands, needs no other server, and ends by itself.
const GUIDES = [
  "access-control", "audit-log", "auth-email", "auth-hooks", "collections", "documents",
  "field-permissions", "indexes", "queries", "rate-limits", "references", "row-level-security",
  "schemas", "search", "sql-functions", "sql-indexes", "transactions", "views",
]

async function runGuideExamples() {
  await shell.run(`curl() { command curl --silent --show-error --fail "$@"; }`)
  await shell.run(`auth="Authorization: Bearer $AERODB_TOKEN"; aerodb collection create notes`)
  for (const guide of GUIDES) {
    const [, language, example] = shell.readPage(`guides/${guide}`).match(/```(\w*)\n(.*?)```/s)
    console.error(`running the example of ${guide}.md`)
    await shell.run(language === "sql" ? `aerodb sql -f - <<'SQL'\n${example}SQL` : `{ ${example}} </dev/null`)
  }
}

async function main() {
  await shell.run(`npm() { ln -s "$NODE_PATH" node_modules; }`)
  for (const script of [start, define, install, runApp]) await shell.run(script)
  await waitFor("a live update", () => /new task \d/.test(shell.output))
  await shell.run(readAnonymously)
  assert.match(shell.output, /GRANT SELECT ON public.tasks TO anon/)
  await runGuideExamples()
  await shell.run(failOver)
  assert.match(shell.output, /node 1 is now the leader/)
  shell.output = ""
  await waitFor("live updates after the failover", () => shell.output.match(/new task \d/g)?.length >= 2)
  await shell.run(stop)
}

main().then(() => process.exit(0), (error) => {
  console.error(error.stack, shell.output)
  process.exit(1)
})
