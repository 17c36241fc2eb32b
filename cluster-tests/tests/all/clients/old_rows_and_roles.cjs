// What clients can read of old rows, and what custom roles can do. Run by `supabase.rs`.
const assert = require("node:assert/strict")
const { execFileSync } = require("node:child_process")
const { createClient } = require("@supabase/supabase-js")
const { project, admin, done, refused, until, run } = require("./apps/project.cjs")

const PASSWORD = "correct horse"
const connect = () =>
  createClient(project.url, project.key, {
    auth: { persistSession: false, autoRefreshToken: false },
    realtime: project.realtime,
  })
/** Runs a script, and returns its revision. */
const sql = async (sql) => (await admin("POST", "/admin/sql", { sql })).revision
/** Runs a script that rewrites rows. */
const migrate = (script) =>
  execFileSync(process.env.AERODB_BIN, ["sql", "--batched", script], {
    env: { ...process.env, AERODB_URL: project.url, AERODB_TOKEN: project.service },
    stdio: "pipe",
  })

/** An anonymous request. */
async function request(path, { body, ...headers } = {}) {
  const response = await fetch(project.url + path, {
    method: body ? "POST" : "GET",
    headers: { apikey: project.key, "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  })
  return { status: response.status, text: await response.text() }
}
const readJson = async (...call) => JSON.parse((await request(...call)).text)

async function signIn(role, name = role) {
  const [app, user] = [connect(), { email: `${name}@rules.example`, password: PASSWORD }]
  await admin("POST", "/auth/v1/admin/users", { ...user, role, email_confirm: true })
  await done(app.auth.signInWithPassword(user))
  return app
}

async function subscribe(app, table, payload, filter) {
  const [events, messages, channel] = [[], [], app.channel(`changes-${table}`)]
  if (payload) channel.updateJoinPayload(payload)
  channel
    .on("postgres_changes", { event: "*", schema: "public", table, filter }, (event) => events.push(event))
    .on("system", {}, (message) => messages.push(message))
    .subscribe()
  await until("the subscription", () => messages.length)
  return { events, messages }
}

/** Returns a function that lists the routes which show `word` in the table as it is now. */
async function watchHistory(table) {
  const revision = await sql("select 1")
  await admin("POST", "/admin/snapshots", { name: table })
  const { next_cursor: cursor } = await readJson(`/api/${table}?limit=1`)
  const routes = {
    changes: [`/api/${table}/_changes?since=0`],
    history: [`/api/${table}/b/_history`],
    document: [`/api/${table}/b?as_of=${revision}`],
    list: [`/api/${table}?as_of=${revision}`],
    export: [`/api/${table}?as_of=${revision}`, { accept: "text/csv" }],
    snapshot: [`/api/${table}?as_of=${table}`],
    cursor: [`/api/${table}?limit=1&cursor=${cursor}`],
    rest: [`/rest/v1/${table}`, { "aerodb-as-of": revision }],
  }
  const list = async (word) => {
    const responses = await Promise.all(Object.values(routes).map((call) => request(...call)))
    return Object.keys(routes).filter((_, at) => responses[at].text.includes(word))
  }
  return Object.assign(list, { revision, routes })
}

async function droppedColumnsStayHidden() {
  await sql(`
    create table letters (id text primary key, body text, sender text) with (aerodb.client_history = on);
    revoke all on letters from anon; grant select (id, body) on letters to anon;
    insert into letters values ('a', '', ''), ('b', 'greeting', 'confidential')`)
  const showing = await watchHistory("letters")
  migrate("alter table letters drop column sender; grant select on letters to anon")
  await sql("update letters set body = body || '!'")
  assert.deepEqual(await showing("confidential"), [])
  assert.deepEqual(await showing("greeting"), Object.keys(showing.routes))
  const filter = encodeURIComponent('{"sender":"confidential"}')
  assert.equal((await request(`${showing.routes.list}&filter=${filter}`)).status, 403)
  const { events } = await subscribe(connect(), "letters", { resume: { since: showing.revision } })
  await until("the updated rows", () => events.length === 2)
  assert.doesNotMatch(JSON.stringify(events), /confidential/)
  await sql("alter table letters add column sender text")
  assert.deepEqual(await showing("confidential"), [])
}

async function droppedValuesDoNotReturn() {
  await sql(`
    create table cards (id text primary key, pin text, code text) with (aerodb.client_history = on);
    insert into cards values ('a', 'old pin', 'old code')`)
  await admin("POST", "/admin/snapshots", { name: "cards" })
  migrate("alter table cards drop column pin; update cards set code = null")
  await admin("POST", "/admin/snapshots/cards/restore", { collections: ["cards"] })
  await until("the restore", async () => (await admin("GET", "/api/cards/a")).code)
  assert.equal((await admin("GET", "/api/cards/a")).pin, undefined)
  const operations = [{ op: "get", collection: "cards", id: "a" }]
  for (const call of [["/api/cards"], ["/rest/v1/cards"], ["/transactions", { body: { operations } }]]) {
    assert.deepEqual((await request(...call)).text.match(/old \w+/g), ["old code"], call[0])
  }
  await sql("delete from cards")
  await sql("alter table cards drop column code, add column code text")
  assert.doesNotMatch((await request("/api/cards/a/_history")).text, /old code/)
}

async function realtimeFiltersHaveTypes() {
  await sql("create table timers (id int primary key, span interval); alter publication supabase_realtime add table timers")
  const { events } = await subscribe(connect(), "timers", undefined, "span=gt.1 day")
  await sql("insert into timers values (1, '20 hours'); insert into timers values (2, '2 days')")
  await until("the long timer", () => events.some((event) => event.new.id === 2))
  assert.equal(events.length, 1)
}

async function revokedRoleHasNoAccess() {
  const app = connect()
  await sql(`
    create table menus (id int primary key);
    create view menu_ids as select id from menus;
    create function count_menus() returns bigint language sql security definer
      as 'select count(*) from menus';
    revoke anon from authenticator`)
  const calls = () => [app.from("menus").select(), app.from("menu_ids").select(), app.rpc("count_menus")]
  const results = await Promise.all(calls())
  await sql("grant anon to authenticator")
  assert.deepEqual(results.map(({ error }) => error?.code), ["42501", "42501", "42501"])
  await Promise.all(calls().map(done))
}

async function oldRowsNeedAnOptIn() {
  await sql(`
    create table topics (id text primary key);
    create table remarks (id text primary key, body text, topic text default 't' references topics);
    insert into topics values ('t');
    insert into remarks (id, body) values ('a', ''), ('b', 'regretted')`)
  const showing = await watchHistory("remarks")
  await sql("update remarks set body = 'edited'")
  assert.deepEqual(await showing("regretted"), [])
  assert.deepEqual(await showing("edited"), ["cursor"])
  const embedded = await request("/rest/v1/topics?select=remarks(body)", showing.routes.rest[1])
  assert.doesNotMatch(embedded.text, /regretted/)
  assert.match(JSON.stringify(await admin("GET", showing.routes.list[0])), /regretted/)
  const pull = async () => (await request("/offline/v1/remarks/pull", { body: {} })).status
  assert.equal(await pull(), 403)

  await sql("alter table remarks set (aerodb.client_history = on)")
  assert.deepEqual(await showing("regretted"), Object.keys(showing.routes))
  assert.equal(await pull(), 200)
  await sql("drop table remarks")
  assert.deepEqual(await showing("regretted"), [])
}

async function systemFieldsAreHidden() {
  await sql(`
    create table polls (id text primary key);
    create table ballots (id text primary key, poll text default 'p' references polls);
    insert into polls values ('p'); insert into ballots values ('a')`)
  const operations = [{ op: "get", collection: "ballots", id: "a" }]
  for (const call of [
    ["/api/ballots"],
    ["/api/ballots/a"],
    ["/api/ballots", { accept: "application/x-ndjson" }],
    ["/api/ballots", { body: { id: "b" } }],
    ["/transactions", { body: { operations } }],
    ["/rest/v1/polls?select=*,ballots(*)"],
  ]) {
    const { text } = await request(...call)
    assert.match(text, /"poll":"p"/, call[0])
    assert.doesNotMatch(text, /"_revision"|_created_at|_updated_at/, call[0])
  }
  const headers = { apikey: project.key, "content-type": "application/json" }
  const send = async (options) =>
    (await fetch(`${project.url}/api/ballots/a`, { headers, ...options })).headers
  assert.equal((await send()).get("etag"), null)
  const unchanged = await send({ method: "PATCH", body: "{}" })
  assert.equal(unchanged.get("etag"), `"${unchanged.get("aerodb-revision")}"`)
  const changes = [{ key: "k", operations: [{ op: "delete", id: "a", if_revision: 1 }] }]
  const pushed = await request("/offline/v1/ballots/push", { body: { client: "c", changes } })
  assert.match(pushed.text, /cannot use the revisions/)
  const paths = [
    "/api/ballots?order=_created_at",
    "/rest/v1/ballots?select=_updated_at",
    "/rest/v1/ballots?order=_created_at",
    "/rest/v1/ballots?_revision=gt.0",
    "/rest/v1/polls?select=ballots(_created_at)",
  ]
  for (const path of paths) assert.match((await request(path)).text, /permission denied/, path)
  await sql("alter table ballots set (aerodb.client_history = on)")
  for (const path of paths) assert.equal((await request(path)).status, 200, path)
}

async function readsSucceedDuringWrites() {
  await sql(`
    create table carts (id int primary key);
    create table wares (id serial primary key, cart int references carts);
    insert into carts values (1)`)
  const app = connect()
  const calls = Array.from({ length: 30 }, () => [
    app.from("wares").insert({ cart: 1 }).select("id, carts(wares(id))"),
    app.from("carts").select("wares(id)"),
  ])
  await Promise.all(calls.flat().map(done))
}

async function realtimeFollowsThePublication() {
  const tables = ["unlisted", "keyed", "whole", "guarded"]
  const since = await sql(`
    ${tables.map((name) => `create table ${name} (id int primary key, body text);`).join("")}
    alter publication supabase_realtime add table keyed, whole, guarded;
    alter table whole replica identity full;
    alter table guarded replica identity full, enable row level security;
    create policy everyone on guarded using (true)`)
  const { events } = await subscribe(connect(), undefined)
  const unlisted = await subscribe(connect(), "unlisted")
  for (const name of tables) {
    await sql(`insert into ${name} values (1, 'first')`)
    await sql(`update ${name} set body = 'second'`)
    await sql(`delete from ${name}`)
  }
  await until("the last event", () => events.some((it) => it.table === "guarded" && it.eventType === "DELETE"))
  assert.deepEqual(events.filter((it) => it.eventType !== "INSERT").map((it) => [it.table, it.old]), [
    ["keyed", { id: 1 }],
    ["keyed", { id: 1 }],
    ["whole", { id: 1, body: "first" }],
    ["whole", { id: 1, body: "second" }],
    ["guarded", { id: 1, body: "first" }],
    ["guarded", { id: 1 }],
  ])
  assert.match(unlisted.messages[0].message, /publication/)

  // Neither resuming nor publishing a table delivers earlier changes.
  const resumed = await subscribe(connect(), "keyed", { resume: { since } })
  await until("the gap", () => resumed.messages.some((it) => it.code === "compacted"))
  await sql(`
    alter publication supabase_realtime add table unlisted;
    alter publication supabase_realtime set (publish = 'update');
    insert into keyed values (2, ''); insert into unlisted values (2, '')`)
  await until("new events", async () => {
    await sql("update keyed set body = body || '+'; update unlisted set body = body || '+'")
    return resumed.events.length && unlisted.events.length
  })
  for (const [first] of [resumed.events, unlisted.events]) {
    assert.deepEqual([first.eventType, first.new.id], ["UPDATE", 2])
  }
  await sql("alter publication supabase_realtime set (publish = 'insert, update, delete')")
}

async function realtimeResumesFromItsOwnPositions() {
  const [ann, ben] = [await signIn("authenticated", "ann"), await signIn("authenticated", "ben")]
  const earlier = await sql(`
    create table chats (id int primary key, body text); create table memos (id int primary key);
    alter publication supabase_realtime add table chats, memos;
    insert into chats values (1, 'before')`)
  await sql("update chats set body = 'edited'; insert into memos values (1)")
  const since = (await subscribe(ann, "chats", { resume: {} })).messages[0].revision
  await ann.removeAllChannels()
  await sql("insert into chats values (2, 'missed'); delete from memos")
  await sql("delete from chats where id = 2")

  const { events, messages } = await subscribe(ann, "chats", { resume: { since } })
  await until("the missed changes", () => events.length === 2)
  assert.deepEqual(events.map((it) => [it.eventType, it.new.body]), [["INSERT", "missed"], ["DELETE", undefined]])
  assert.ok(messages.every((it) => !it.code))
  // Rejoining does not extend the life of a position.
  assert.equal(messages[0].revision, since)
  for (const [app, table, position] of [
    [ann, "chats", Math.floor(since)],
    [ann, "chats", since.replace(/^\d+/, earlier)],
    [ann, "memos", since],
    [ben, "chats", since],
    [connect(), "chats", since],
  ]) {
    await app.removeAllChannels()
    const refused = await subscribe(app, table, { resume: { since: position } })
    await until("the gap", () => refused.messages.some((it) => it.code === "compacted"))
    assert.deepEqual(refused.events, [])
  }
}

async function realtimeSeesRevocationsAtOnce() {
  const app = await signIn("authenticated", "listener")
  await sql(`
    create table seats (room text primary key, holder uuid);
    create table chatter (id int primary key, room text);
    alter table chatter enable row level security;
    create policy seated on chatter using (room in (select room from seats where holder = auth.uid()));
    alter publication supabase_realtime add table chatter;
    insert into seats select room, id from auth.users, unnest(array['a', 'b']) room
      where email like 'listener@%'`)
  const { events } = await subscribe(app, "chatter")
  await sql("delete from seats where room = 'a'; insert into chatter values (1, 'a'), (2, 'b')")
  await until("the last event", () => events.some((it) => it.new.room === "b"))
  assert.equal(events.length, 1)
}

async function customRolesHaveOnlyTheirOwnAccess() {
  await admin("POST", "/storage/v1/bucket", { name: "scans" })
  await sql(`
    create role paused; create role clerk; create role aloof noinherit; create role auditor;
    create role ungranted; grant authenticated to clerk, aloof, ungranted;
    grant paused, clerk, aloof, auditor to authenticator;
    create table ledger (id int primary key, amount int);
    alter table ledger enable row level security;
    create policy staff on ledger to authenticated using (true);
    create policy audit on ledger for select to auditor using (id = 1);
    grant select (id) on ledger to auditor;
    create table rates (id int primary key);
    grant select on rates to auditor;
    create view totals as select sum(amount) from ledger;
    create function total() returns bigint language sql security definer
      as 'select sum(amount) from ledger';
    revoke execute on function total from public;
    create policy scans on storage.objects to authenticated using (true);
    alter publication supabase_realtime add table ledger;
    insert into ledger values (1, 10), (2, 20)`)
  const apps = {}
  for (const role of ["authenticated", "clerk", "paused", "aloof", "ungranted", "undefined"]) {
    const [app, isMember] = [await signIn(role), ["authenticated", "clerk"].includes(role)]
    apps[role] = app
    for (const call of [
      app.from("ledger").select(),
      app.from("ledger").update({ amount: 10 }).eq("id", 1),
      app.from("rates").select(),
      app.from("totals").select(),
      app.rpc("total"),
    ]) {
      assert.equal((await call).error?.code, isMember ? undefined : "42501", `${role}: ${call.url}`)
    }
    assert.equal(!(await app.storage.from("scans").upload(role, "text")).error, isMember, role)
    const channel = app.channel("ledger").on("postgres_changes", { event: "*", schema: "public", table: "ledger" }, () => {})
    assert.equal((await new Promise((resolve) => channel.subscribe(resolve))) === "SUBSCRIBED", isMember, role)
    await app.removeChannel(channel)
  }
  const auditor = await signIn("auditor")
  assert.deepEqual(await done(auditor.from("ledger").select("id")), [{ id: 1 }])
  await refused(auditor.from("ledger").select("amount"), "42501")
  await done(auditor.from("rates").select())

  await sql("grant clerk to paused; create policy small on ledger as restrictive to clerk using (id = 2)")
  assert.deepEqual(await done(apps.paused.from("ledger").select("id")), [{ id: 2 }])
  assert.equal((await done(apps.authenticated.from("ledger").select())).length, 2)
  await sql("revoke authenticated from clerk")
  await refused(apps.paused.from("ledger").select(), "42501")
}

run(async () => {
  const failed = []
  for (const check of [
    droppedColumnsStayHidden,
    droppedValuesDoNotReturn,
    realtimeFiltersHaveTypes,
    revokedRoleHasNoAccess,
    oldRowsNeedAnOptIn,
    systemFieldsAreHidden,
    readsSucceedDuringWrites,
    realtimeFollowsThePublication,
    realtimeResumesFromItsOwnPositions,
    realtimeSeesRevocationsAtOnce,
    customRolesHaveOnlyTheirOwnAccess,
  ]) {
    await check().catch((error) => {
      console.error(check.name, error)
      failed.push(check.name)
    })
  }
  assert.deepEqual(failed, [])
})
