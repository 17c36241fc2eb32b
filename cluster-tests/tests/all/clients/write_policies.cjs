// Random write policies, with lookups into their own table, against PostgreSQL (in this process, as WebAssembly).
//
// The policies are written in SQL and brought here by `aerodb move`. Each write must get PostgreSQL's verdict and leave
// the same rows, and both policy testers must predict that verdict. Updates aim at the columns that the policies read.
const assert = require("node:assert/strict")
const { execFileSync, spawnSync } = require("node:child_process")
const { mkdtempSync, rmSync, writeFileSync } = require("node:fs")
const { tmpdir } = require("node:os")
const { join } = require("node:path")
const { PGlite } = require("@electric-sql/pglite")
const compareClaims = require("./policy_claims.cjs")

const nodes = process.env.NODES.split(",")
const serviceKey = process.env.SERVICE_KEY
const seed = Number(process.env.SEED ?? 1)
const rounds = Number(process.env.ROUNDS ?? 24)
const tables = Array.from({ length: 30 }, (_, at) => `s${seed}_t${at}`)

// mulberry32
let state = seed
function below(end) {
  state = (state + 0x6d2b79f5) | 0
  let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
  mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
  return ((mixed ^ (mixed >>> 14)) >>> 0) % end
}
const oneOf = (choices) => choices[below(choices.length)]

let calls = 0
async function call(token, method, path, body, headers = {}) {
  const response = await fetch(nodes[calls++ % nodes.length] + path, {
    method,
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json", ...headers },
    body: body === undefined ? undefined : JSON.stringify(body),
  })
  const text = await response.text()
  assert.ok(response.ok || [403, 404].includes(response.status), `${method} ${path}: ${response.status} ${text}`)
  return { ok: response.ok, body: text ? JSON.parse(text) : null, range: response.headers.get("content-range") }
}
async function admin(method, path, body) {
  const { ok, body: result } = await call(serviceKey, method, path, body)
  assert.ok(ok, `${method} ${path}: ${JSON.stringify(result)}`)
  return result
}

function condition(table, depth = 0) {
  if (depth < 2 && below(3) === 0) {
    return `(${condition(table, depth + 1)} ${oneOf(["and", "or", "or"])} ${condition(table, depth + 1)})`
  }
  const lookups = [
    `team = ${table}_team()`, `rank = ${table}_rank()`, `${table}_is_boss()`, `not ${table}_is_boss()`,
    `${table}_has_team(team)`, `${table}_has_team(team)`,
  ]
  return oneOf(below(3) ? lookups : ["true", "id = auth.uid()", "owner = auth.uid()", "rank <> 'boss'", "team = 'red'"])
}

function definition(table) {
  const helper = (name, type, query) =>
    `create function ${table}_${name} returns ${type} language sql stable security definer as $$ ${query} $$;`
  const exists = (where) => `select exists (select 1 from public.${table} where ${where})`
  const policy = (operation, at) => {
    const kind = at > 3 && below(2) ? "as restrictive" : ""
    const using = operation === "insert" ? "" : `using (${at < 2 && below(3) ? "true" : condition(table)})`
    const hasCheck = operation === "insert" || (["update", "all"].includes(operation) && (at === 1 || below(2)))
    const check = hasCheck ? `with check (${condition(table)})` : ""
    return `create policy p${at} on ${table} ${kind} for ${operation} to authenticated ${using} ${check};`
  }
  const further = Array.from({ length: below(3) }, () => oneOf(["insert", "update", "delete", "all"]))
  return [
    `create table ${table} (id uuid primary key, owner uuid not null, team text not null, rank text not null);`,
    `alter table ${table} enable row level security;`,
    `grant select, insert, update, delete on ${table} to authenticated;`,
    helper("team()", "text", `select team from public.${table} where id = auth.uid()`),
    helper("rank()", "text", `select rank from public.${table} where id = auth.uid()`),
    helper("is_boss()", "boolean", exists("id = auth.uid() and rank = 'boss'")),
    helper("has_team(wanted text)", "boolean", exists("owner = auth.uid() and team = wanted")),
    ...["select", "update", "insert", "delete", ...further].map(policy),
  ].join("\n")
}

const users = []
let madeIds = 0
const newId = () => `00000000-0000-4000-8000-${String(madeIds++).padStart(12, "0")}`
const values = { owner: () => oneOf(users).id, team: () => oneOf(["red", "blue", "green"]), rank: () => oneOf(["boss", "hand"]) }
const newRow = (id) => ({ id, owner: values.owner(), team: values.team(), rank: values.rank() })
const newChange = () => Object.fromEntries([0, 1].map(() => oneOf(Object.keys(values))).map((name) => [name, values[name]()]))
const insertSql = (table, rows) =>
  `insert into ${table} values ${rows.map((row) => `('${row.id}', '${row.owner}', '${row.team}', '${row.rank}')`).join(", ")}`
const updateSql = (table, change, column, value) =>
  `update ${table} set ${Object.entries(change).map(([name, to]) => `${name} = '${to}'`).join(", ")} where ${column} = '${value}'`

// Sends a change by filter to /rest/v1; true if it changed a row. The two forms take different paths through the server.
async function restChange(user, method, path, body) {
  const prefer = oneOf(["count=exact", "count=exact,return=representation"])
  const { ok, range } = await call(user.token, method, path, body, { prefer })
  return ok && !range.endsWith("/0")
}
const succeeds = async (...request) => (await call(...request)).ok

// A write of one row: its SQL, its form in a transaction and for the testers, and its requests.
function singleWrite(table, rows, user) {
  const { id } = below(2) ? (rows.find((row) => row.id === user.id) ?? oneOf(rows)) : oneOf(rows)
  const [kind, change] = [below(6), newChange()]
  if (kind === 0) {
    return {
      sql: `delete from ${table} where id = '${id}'`,
      operation: { op: "delete", collection: table, id },
      trial: ["delete", { id }],
      requests: [() => succeeds(user.token, "DELETE", `/api/${table}/${id}`), () => restChange(user, "DELETE", `/rest/v1/${table}?id=eq.${id}`)],
    }
  }
  if (kind === 1) {
    const document = newRow(rows.some((row) => row.id === user.id) ? newId() : user.id)
    return {
      sql: insertSql(table, [document]),
      operation: { op: "insert", collection: table, document },
      trial: ["insert", { document }],
      requests: ["/api", "/rest/v1"].map((api) => () => succeeds(user.token, "POST", `${api}/${table}`, document)),
    }
  }
  const patch = below(2) ? change : { $set: change }
  return {
    sql: updateSql(table, change, "id", id),
    operation: { op: "patch", collection: table, id, patch },
    trial: ["update", { id, change: patch }],
    requests: [
      () => succeeds(user.token, "PATCH", `/api/${table}/${id}`, patch),
      () => succeeds(user.token, "PUT", `/api/${table}/${id}`, { ...rows.find((row) => row.id === id), ...change }),
      () => restChange(user, "PATCH", `/rest/v1/${table}?id=eq.${id}`, change),
    ],
  }
}

function randomWrite(table, rows, user) {
  const kind = below(10)
  if (kind === 0) {
    const inserted = [newRow(newId()), newRow(newId()), newRow(newId())].map((row) => ({ ...row, owner: user.id }))
    const path = `${oneOf(["/api", "/rest/v1"])}/${table}`
    return { statements: [insertSql(table, inserted)], send: () => succeeds(user.token, "POST", path, inserted) }
  }
  if (kind <= 2) {
    const [column, change] = [oneOf(Object.keys(values)), newChange()]
    const value = values[column]()
    const path = `/rest/v1/${table}?${column}=eq.${value}`
    return kind === 1 || below(2)
      ? { statements: [updateSql(table, change, column, value)], send: () => restChange(user, "PATCH", path, change) }
      : { statements: [`delete from ${table} where ${column} = '${value}'`], send: () => restChange(user, "DELETE", path) }
  }
  const first = singleWrite(table, rows, user)
  const second = singleWrite(table, rows, user)
  if (kind === 3 && (first.trial[0] !== "insert" || second.trial[0] !== "insert")) {
    const operations = [first.operation, second.operation]
    return { statements: [first.sql, second.sql], send: () => succeeds(user.token, "POST", "/transactions", { operations }) }
  }
  return { statements: [first.sql], send: oneOf(first.requests), trial: first.trial }
}

// Runs statements as `user` in one transaction, which is kept only if each of them writes a row.
async function runInPostgres(postgres, user, statements) {
  await postgres.exec(`begin; set local role authenticated; set local app.uid = '${user.id}'`)
  let isAllowed = true
  try {
    for (const statement of statements) isAllowed &&= (await postgres.query(statement)).affectedRows > 0
  } catch (error) {
    assert.equal(error.code, "42501", `${statements}: ${error}`)
    isAllowed = false
  }
  await postgres.exec(isAllowed ? "commit" : "rollback")
  return isAllowed
}

async function main(directory) {
  for (const name of ["ann", "bob", "eve"]) {
    const account = { email: `${name}${seed}@policies.example`, password: "correct horse" }
    const { id } = await admin("POST", "/auth/v1/admin/users", { ...account, email_confirm: true })
    users.push({ id, token: (await admin("POST", "/auth/v1/token?grant_type=password", account)).access_token })
  }
  const definitions = Object.fromEntries(tables.map((table) => [table, definition(table)]))
  const schema = ["grant usage on schema public to authenticated;", ...Object.values(definitions)].join("\n")
  const postgres = new PGlite()
  await postgres.exec(`create role authenticated; create schema auth; grant usage on schema auth to authenticated;
    create function auth.uid() returns uuid language sql stable as $$ select current_setting('app.uid')::uuid $$; ${schema}`)
  const env = { ...process.env, AERODB_URL: nodes[0], AERODB_TOKEN: serviceKey, AERODB_STATE_DIR: directory }
  writeFileSync(join(directory, "schema.sql"), schema)
  execFileSync(process.env.AERODB_BIN, ["move", join(directory, "schema.sql"), "--yes"], { env, stdio: "pipe" })

  const rowsOf = async (table) => (await postgres.query(`select * from ${table} order by id`)).rows
  const verdicts = { true: 0, false: 0 }
  let predicted = 0
  for (let round = 0; round < rounds; round++) {
    const file = { callers: Object.fromEntries(users.map(({ id }) => [id, { sub: id }])), collections: {}, tests: [] }
    for (const table of tables) {
      if ((await rowsOf(table)).length < 3) {
        const rows = [...(round ? [] : users.map(({ id }) => ({ ...newRow(id), owner: id }))), newRow(newId()), newRow(newId())]
        await postgres.exec(insertSql(table, rows))
        await admin("POST", `/api/${table}`, rows)
      }
      const [rows, user] = [await rowsOf(table), oneOf(users)]
      const { statements, send, trial } = randomWrite(table, rows, user)
      const context = `seed ${seed}, ${user.id}: ${statements.join("; ")}\n${JSON.stringify(rows)}\n${definitions[table]}`
      const predict = async ({ id }) =>
        (await admin("POST", "/admin/policies/test", { collection: table, caller: id, operation: trial[0], ...trial[1] })).allowed
      const predictions = trial ? await Promise.all(users.map(predict)) : []
      const expected = await runInPostgres(postgres, user, statements)
      assert.equal(await send(), expected, `the verdict differs: ${context}`)
      const stored = await admin("GET", `/rest/v1/${table}?select=id,owner,team,rank&order=id`)
      assert.deepEqual(stored, await rowsOf(table), `the rows differ: ${context}`)
      verdicts[expected] += 1
      if (!trial) continue
      assert.equal(predictions[users.indexOf(user)], expected, `the tester of the API differs: ${context}`)
      file.collections[table] = { documents: rows }
      file.tests.push({ collection: table, ...trial[1], [trial[0]]: users.filter((_, at) => predictions[at]).map(({ id }) => id) })
      predicted += 1
    }
    writeFileSync(join(directory, "tests.json"), JSON.stringify(file))
    const tested = spawnSync(process.env.AERODB_BIN, ["policy", "test", join(directory, "tests.json")], { env, encoding: "utf8" })
    assert.equal(tested.status, 0, `\`aerodb policy test\` differs: ${tested.stdout}${tested.stderr}`)
  }
  const summary = `${verdicts.true} writes allowed, ${verdicts.false} refused, ${predicted} predicted by both testers`
  assert.ok(Math.min(verdicts.true, verdicts.false) > rounds * 4, summary)
  console.log(summary)
  await postgres.close()
  await compareClaims({ admin, below, oneOf, node: nodes[0], rounds, seed })

  // `aerodb policy test` leaves a SQL predicate to the cluster.
  const sql = `create table desks (id text primary key, office text); alter table desks enable row level security;
    create policy p on desks using (office = auth.jwt() -> 'app_metadata' ->> 'office')`
  await admin("POST", "/admin/sql", { sql })
  const callers = { ann: { sub: "ann", app_metadata: { office: 5 } }, bob: { sub: "bob" } }
  for (const [name, status] of [["ann", 0], ["bob", 1]]) {
    const tests = [{ collection: "desks", document: { id: "a", office: "5" }, select: [name], insert: [name] }]
    writeFileSync(join(directory, "tests.json"), JSON.stringify({ callers, collections: { desks: {} }, tests }))
    const tested = spawnSync(process.env.AERODB_BIN, ["policy", "test", join(directory, "tests.json")], { env, encoding: "utf8" })
    assert.equal(tested.status, status, tested.stdout + tested.stderr)
  }
}

const directory = mkdtempSync(join(tmpdir(), "write-policies-"))
main(directory)
  .finally(() => rmSync(directory, { recursive: true }))
  .catch((error) => {
    console.error(error)
    process.exit(1)
  })
