// Functions get the package versions that they name, from a small registry on loopback.
const assert = require("node:assert/strict")
const { execFile, execFileSync } = require("node:child_process")
const { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } = require("node:fs")
const { createServer } = require("node:http")
const { tmpdir } = require("node:os")
const { dirname, join } = require("node:path")
const { promisify } = require("node:util")

const { AERODB_BIN, NODES, SERVICE_KEY } = process.env
const [url] = NODES.split(",")
const root = mkdtempSync(join(tmpdir(), "package-versions-"))
const scriptTrace = join(root, "script-ran")
const VERSIONS = { "pinned": ["1.0.0", "1.2.0", "2.0.0"], "@jsr/acme__pinned": ["3.0.0", "4.0.0"] }

function write(file, content) {
  mkdirSync(dirname(join(root, file)), { recursive: true })
  writeFileSync(join(root, file), typeof content === "string" ? content : JSON.stringify(content))
}

function writePackage(directory, name, version) {
  write(`${directory}/package.json`, { name, version, scripts: { postinstall: `touch ${scriptTrace}` } })
  for (const file of ["index.js", "sub.js"]) write(`${directory}/${file}`, `module.exports = "${version}"`)
}

const registry = createServer((request, response) => {
  const [name, version] = decodeURIComponent(request.url.slice(1)).split("/-/")
  if (!VERSIONS[name]) return response.writeHead(404).end("{}")
  if (version) {
    writePackage("packed/package", name, version)
    return response.end(execFileSync("tar", ["-czf-", "-C", join(root, "packed"), "package"]))
  }
  const describe = (version) =>
    [version, { name, version, hasInstallScript: true, dist: { tarball: `http://${request.headers.host}/${name}/-/${version}` } }]
  const versions = Object.fromEntries(VERSIONS[name].map(describe))
  response.end(JSON.stringify({ name, versions, "dist-tags": { latest: VERSIONS[name].at(-1) } }))
})

/** Deploys a function that returns the default exports of `imports`, and returns its response. */
async function run(name, imports, files = {}) {
  const lines = imports.map((specifier, index) => `import v${index} from "${specifier}"`)
  lines.push(`Deno.serve(() => Response.json([${imports.map((_, index) => `v${index}`)}]))`)
  const all = { [name === "configured" ? "main.ts" : "index.ts"]: lines.join("\n"), ...files }
  for (const [file, content] of Object.entries(all)) write(`app/supabase/functions/${name}/${file}`, content)
  const local = `http://127.0.0.1:${registry.address().port}`
  const env = {
    ...process.env, AERODB_URL: url, AERODB_TOKEN: SERVICE_KEY, XDG_CACHE_HOME: join(root, "cache"),
    JSR_NPM_URL: local, npm_config_registry: local, npm_config_cache: join(root, "npm"), npm_config_update_notifier: "false",
  }
  await promisify(execFile)(AERODB_BIN, ["function", "deploy", `supabase/functions/${name}`], { env, cwd: join(root, "app") })
  return (await fetch(`${url}/functions/v1/${name}`, { headers: { apikey: SERVICE_KEY } })).json()
}

async function main() {
  await new Promise((resolve) => registry.listen(0, "127.0.0.1", resolve))
  writePackage("app/node_modules/pinned", "pinned", "1.2.0")
  write("app/.npmrc", "ignore-scripts=false")
  write("app/supabase/config.toml", `[functions.configured]
    entrypoint = "./functions/configured/main.ts"\nimport_map = "./functions/configured/map.json"`)

  assert.deepEqual(await run("installed", ["pinned", "npm:pinned", "npm:pinned@^1.1"]), ["1.2.0", "1.2.0", "1.2.0"])
  assert.ok(!existsSync(join(root, "cache")), "the project's own package was not enough")
  const specifiers = ["npm:pinned@1.0.0", "npm:pinned@2/sub.js", "https://esm.sh/v135/pinned@~1.0?target=deno", "jsr:@acme/pinned@3"]
  assert.deepEqual(await run("named", specifiers), ["1.0.0", "2.0.0", "1.0.0", "3.0.0"])

  const imports = { pinned: "npm:pinned@1.0.0" }
  const scopes = { "./inner/": { pinned: "npm:pinned@2" } }
  const mapped = { "deno.json": { imports, scopes }, "inner/a.ts": 'export { default } from "pinned"' }
  assert.deepEqual(await run("mapped", ["pinned/sub.js", "./inner/a.ts"], mapped), ["1.0.0", "2.0.0"])
  for (const [name, specifier, files] of [
    ["locked", "npm:pinned@1", { "deno.lock": { specifiers: { "npm:pinned@1": "1.0.0" } } }],
    ["declared", "pinned", { "package.json": { dependencies: { pinned: "1.0.0" } } }],
    ["configured", "pinned", { "map.json": { imports } }],
  ]) assert.deepEqual(await run(name, [specifier], files), ["1.0.0"], name)

  for (const name of ["live", "mock"]) write(`app/supabase/functions/_shared/${name}.ts`, `export default "${name}"`)
  write("app/supabase/functions/import_map.json", { imports: { payments: "./_shared/live.ts" } })
  write("app/supabase/functions/deno.json", { imports: { payments: "./_shared/mock.ts" } })
  assert.deepEqual(await run("fallback", ["payments"]), ["live"])
  const remapped = {
    imports: { "../_shared/mock.ts": "../_shared/live.ts", blocked: null },
    // A scope without a final slash is no prefix of index.ts.
    scopes: { "./index": { "../_shared/live.ts": "../_shared/mock.ts" } },
  }
  const paths = ["../../functions/_shared/mock.ts", "../_shared/live.ts"]
  assert.deepEqual(await run("relative", paths, { "deno.json": remapped }), ["live", "live"])
  await assert.rejects(run("relative", ["blocked"]), /no valid target for "blocked"/)

  await assert.rejects(run("missing", ["npm:pinned@9"]), /cannot install pinned@9/)
  await assert.rejects(run("foreign", ["npm:pinned@file:.."]), /invalid import/)
  assert.ok(!existsSync(scriptTrace), "an install script ran")
  assert.deepEqual(readdirSync(join(root, "app")).sort(), [".npmrc", "node_modules", "supabase"])
}

main().then(() => 0, (error) => (console.error(error), 1)).then((code) => {
  rmSync(root, { recursive: true })
  process.exit(code)
})
