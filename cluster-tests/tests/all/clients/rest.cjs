// Rows by supabase-js, each call at the next of three nodes.
const assert = require("node:assert/strict")
const { createClient } = require("@supabase/supabase-js")
const ws = require("ws")

const nodes = process.env.NODES.split(",")
const key = process.env.SERVICE_KEY
let calls = 0
// Each request goes to another node than the one before it.
const rotating = (input, init) => {
  const url = new URL(typeof input === "string" ? input : input.url)
  calls += 1
  return fetch(nodes[calls % nodes.length] + url.pathname + url.search, init)
}
const db = createClient(nodes[0], key, { global: { fetch: rotating }, auth: { persistSession: false }, realtime: { transport: ws } })

async function admin(path, body) {
  const answer = await rotating(nodes[0] + path, {
    method: "POST",
    headers: { authorization: `Bearer ${key}`, "content-type": "application/json" },
    body: JSON.stringify(body),
  })
  assert.ok(answer.ok, `${path}: ${await answer.text()}`)
}

// A call, and what it must answer.
async function expect(what, call, { data, error = null, count, status }) {
  const answer = await call
  const shown = JSON.stringify({ ...answer })
  assert.equal(answer.error?.code ?? null, error, `${what}: ${shown}`)
  if (data !== undefined) assert.deepEqual(answer.data, data, `${what}: ${shown}`)
  if (count !== undefined) assert.equal(answer.count, count, `${what}: ${shown}`)
  if (status !== undefined) assert.equal(answer.status, status, `${what}: ${shown}`)
  return answer.data
}

async function main() {
  await admin("/admin/collections", { name: "users" })
  await admin("/admin/collections", {
    name: "todos",
    references: [{ field: "author_id", collection: "users", on_delete: "cascade" }],
  })
  await admin("/admin/collections", {
    name: "comments",
    references: [{ field: "todo_id", collection: "todos", on_delete: "cascade" }],
  })
  await admin("/admin/collections/users/indexes", { name: "email", fields: ["email"], unique: true })
  const todos = () => db.from("todos")

  await expect("insert", db.from("users").insert([
    { id: "u1", name: "Ann", email: "ann@example.org" },
    { id: "u2", name: "Bo", email: "bo@example.org" },
  ]), { data: null, status: 201 })
  await expect("insert and select", todos().insert([
    { id: 1, task: "write", due: 3, done: false, author_id: "u1", data: { tags: ["a", "b"] } },
    { id: 2, task: "read (a,b)", due: 1, done: true, author_id: "u2", data: { tags: ["b"] } },
    { id: 3, task: "Rest", due: null, done: false, author_id: "u1" },
  ]).select("id,task"), {
    data: [{ id: "1", task: "write" }, { id: "2", task: "read (a,b)" }, { id: "3", task: "Rest" }], status: 201,
  })
  await db.from("comments").insert([
    { id: "c1", todo_id: "1", text: "soon" }, { id: "c2", todo_id: "1", text: "now" }, { id: "c3", todo_id: "2", text: "yes" },
  ])

  const ids = (...all) => all.map((id) => ({ id: String(id) }))
  await expect("eq", todos().select("id").eq("done", false).order("id"), { data: ids(1, 3), status: 200 })
  await expect("neq without null", todos().select("id").neq("due", 1), { data: ids(1) })
  await expect("order", todos().select("id").order("due"), { data: ids(2, 1, 3) })
  await expect("order descending", todos().select("id").order("due", { ascending: false }), { data: ids(3, 1, 2) })
  await expect("nulls", todos().select("id").order("due", { ascending: false, nullsFirst: false }), { data: ids(1, 2, 3) })
  await expect("in", todos().select("id").in("task", ["read (a,b)", "x"]), { data: ids(2) })
  await expect("ilike", todos().select("id").ilike("task", "%RE%"), { data: ids(2, 3) })
  await expect("or", todos().select("id").or("due.eq.1,and(done.is.false,due.is.null)"), { data: ids(2, 3) })
  await expect("json", todos().select("id,first:data->tags->>0").not("data->tags", "is", null).order("id"), {
    data: [{ id: "1", first: "a" }, { id: "2", first: "b" }],
  })
  await expect("contains", todos().select("id").contains("data->tags", ["a"]), { data: ids(1) })
  await expect("range and count", todos().select("id", { count: "exact" }).order("id").range(1, 1), {
    data: ids(2), count: 3, status: 206,
  })
  await expect("head", todos().select("*", { count: "exact", head: true }), { count: 3, data: null })
  await expect("single", todos().select("task").eq("id", 1).single(), { data: { task: "write" } })
  await expect("not single", todos().select("task").single(), { error: "PGRST116", status: 406 })
  await expect("maybe single", todos().select("task").eq("id", 9).maybeSingle(), { data: null })
  await expect("csv", todos().select("id,task").order("id").limit(2).csv(), { data: 'id,task\n1,write\n2,"read (a,b)"\n' })

  await expect("embedded", todos().select("id,author:users(name),comments(text)").order("id").limit(2), {
    data: [
      { id: "1", author: { name: "Ann" }, comments: [{ text: "soon" }, { text: "now" }] },
      { id: "2", author: { name: "Bo" }, comments: [{ text: "yes" }] },
    ],
  })
  await expect("counted", todos().select("id,comments(count)").order("id"), {
    data: [{ id: "1", comments: [{ count: 2 }] }, { id: "2", comments: [{ count: 1 }] }, { id: "3", comments: [{ count: 0 }] }],
  })
  await expect("inner", todos().select("id,users!inner(name)").eq("users.name", "Bo"), {
    data: [{ id: "2", users: { name: "Bo" } }],
  })
  await expect("no relation", todos().select("id,cities(name)"), { error: "PGRST200", status: 400 })

  await expect("update", todos().update({ due: null, data: { x: 1 } }).eq("id", 1), { data: null, status: 204 })
  await expect("updated", todos().select("due,data").eq("id", 1), { data: [{ due: null, data: { x: 1 } }] })
  await expect("update and select", todos().update({ done: true }).eq("author_id", "u1").select("id,done"), {
    data: [{ id: "1", done: true }, { id: "3", done: true }], status: 200,
  })
  await expect("update without a filter", todos().update({ done: true }), { error: "21000", status: 400 })
  await expect("unique", db.from("users").insert({ email: "bo@example.org" }), { error: "23505", status: 409 })
  await expect("reference", todos().insert({ author_id: "nobody" }), { error: "23503", status: 409 })
  await expect("upsert", todos().upsert({ id: 1, task: "rewrite" }).select("task,author_id"), {
    data: [{ task: "rewrite", author_id: "u1" }],
  })
  await expect("upsert by a unique column", db.from("users")
    .upsert([{ email: "bo@example.org", name: "Bob" }, { email: "cy@example.org", name: "Cy" }], { onConflict: "email" })
    .select("name"), { data: [{ name: "Bob" }, { name: "Cy" }], status: 201 })
  await expect("ignored", db.from("users")
    .upsert({ email: "bo@example.org", name: "B" }, { onConflict: "email", ignoreDuplicates: true }), { data: null, status: 201 })
  await expect("upsert without the unique column", db.from("users")
    .upsert({ name: "Di" }, { onConflict: "email" }).select("name,email"), { data: [{ name: "Di", email: null }], status: 201 })
  await expect("as it was", db.from("users").select("name").eq("email", "bo@example.org"), { data: [{ name: "Bob" }] })
  await expect("delete", todos().delete().eq("id", 2).select("id"), { data: ids(2), status: 200 })
  await expect("cascaded", db.from("comments").select("id").order("id"), { data: ids("c1", "c2") })
  await expect("no table", db.from("nothing").select(), { error: "PGRST205", status: 404 })
  await expect("no operator", todos().select().filter("id", "is like", 1), { error: "PGRST100", status: 400 })

  const operations = [
    { op: "insert", collection: "todos", document: { id: "t1", task: "call", author_id: "u1" } },
    { op: "patch", collection: "users", id: "u1", patch: { $inc: { open: 1 } } },
  ]
  const called = await expect("transaction", db.rpc("transaction", { operations }), { status: 200 })
  assert.deepEqual(called.map((document) => [document.id, document.open]), [["t1", undefined], ["u1", 1]])
  operations[1].id = "nobody"
  operations[0].document.id = "t2"
  await expect("all or none", db.rpc("transaction", { operations }), { error: "not_found", status: 404 })
  await expect("nothing was written", todos().select("id").eq("id", "t2"), { data: [] })
  await expect("no function", db.rpc("nothing"), { error: "PGRST202", status: 404 })

  await more()

  // Tags of todos, through a third collection.
  await admin("/admin/collections", { name: "tags" })
  await admin("/admin/collections", {
    name: "todo_tags",
    references: [
      { field: "todo_id", collection: "todos", on_delete: "cascade" },
      { field: "tag_id", collection: "tags", on_delete: "cascade" },
    ],
  })
  await db.from("tags").insert([{ id: "home" }, { id: "work" }, { id: "none" }])
  await db.from("todo_tags").insert([
    { todo_id: "1", tag_id: "work" }, { todo_id: "1", tag_id: "home" }, { todo_id: "3", tag_id: "home" },
  ])
  await expect("many to many", todos().select("id,tags(id)").in("id", [1, 3, "t1"]).order("id"), {
    data: [{ id: "1", tags: ids("home", "work") }, { id: "3", tags: ids("home") }, { id: "t1", tags: [] }],
  })

  // Integer ids are numbers here, and count up at all nodes.
  await admin("/admin/collections", { name: "lists", ids: "integer" })
  await admin("/admin/collections", { name: "items", ids: "integer", references: [{ field: "list_id", collection: "lists" }] })
  await expect("numbered", db.from("lists").insert([{ name: "a" }, { name: "b" }]).select(), {
    data: [{ id: 1, name: "a" }, { id: 2, name: "b" }],
  })
  await expect("a number of its own", db.from("lists").insert({ id: 9, name: "c" }), { status: 201 })
  await expect("counted on", db.from("lists").insert({ name: "d" }).select("id").single(), { data: { id: 10 } })
  await expect("reference by number", db.from("items").insert({ list_id: 10, text: "x" }).select(), {
    data: [{ id: 1, list_id: 10, text: "x" }],
  })
  await expect("no such number", db.from("items").insert({ list_id: 3 }), { error: "23503" })
  await expect("in the order of numbers", db.from("lists").select("id,items(text)").gt("id", 1).order("id"), {
    data: [{ id: 2, items: [] }, { id: 9, items: [] }, { id: 10, items: [{ text: "x" }] }],
  })
  await expect("upsert by number", db.from("lists").upsert({ id: 2, name: "B" }).select(), { data: [{ id: 2, name: "B" }] })
  await expect("update a reference", db.from("items").update({ list_id: 2 }).eq("list_id", 10).select("list_id"), {
    data: [{ list_id: 2 }],
  })
  await db.from("lists").delete().eq("id", 10)
  await expect("never again", db.from("lists").insert({ name: "e" }).select("id"), { data: [{ id: 11 }] })

  // Many clients write the same value at all nodes: one row, no failed call.
  const same = Array.from({ length: 24 }, (_, n) =>
    db.from("users").upsert({ email: "same@example.org", name: `n${n}` }, { onConflict: "email" }))
  for (const answer of await Promise.all(same)) assert.equal(answer.error, null, JSON.stringify(answer))
  await expect("one row", db.from("users").select("id", { count: "exact", head: true }).eq("email", "same@example.org"), { count: 1 })
}

// What apps call besides, on rows of their own.
async function more() {
  await admin("/admin/collections", { name: "cities", defaults: { created_at: "$now" }, schema: {
    type: "object", required: ["name"], additionalProperties: false,
    properties: {
      name: { type: "string" }, country: { type: ["string", "null"] }, population: { type: ["integer", "null"] },
      capital: { type: "boolean" }, area: { type: "number" }, tags: { type: "array", items: { type: "string" } },
      data: { type: ["object", "null"] }, created_at: { type: "string" },
    },
  } })
  await admin("/admin/collections", { name: "trips", references: [
    { field: "from_id", collection: "cities", on_delete: "cascade" },
    { field: "to_id", collection: "cities", on_delete: "set_null" },
  ] })
  const cities = (columns = "name", options) => db.from("cities").select(columns, options)
  const names = (...all) => all.map((name) => ({ name }))
  const { data: made } = await db.from("cities").insert([
    { id: "osl", name: "Oslo", country: "NO", population: 700, capital: true, area: 454.1, tags: ["sea", "ski"], data: { mayor: { name: "Anne" }, trams: 6 } },
    { id: "brg", name: "Bergen", country: "NO", population: 290, capital: false, area: 465, tags: ["sea"] },
    { id: "ber", name: "Berlin", country: "DE", population: 3700, capital: true, area: 891.7, tags: [], data: { trams: 22 } },
    { id: "atl", name: "Atlantis" },
  ]).select("created_at")
  assert.ok(made.every((city) => !Number.isNaN(Date.parse(city.created_at))), JSON.stringify(made))

  await expect("gt", cities().gt("population", 290).order("name"), { data: names("Berlin", "Oslo") })
  await expect("gte", cities().gte("population", 290).order("name"), { data: names("Bergen", "Berlin", "Oslo") })
  await expect("lt", cities().lt("population", 700), { data: names("Bergen") })
  await expect("lte", cities().lte("area", 465).order("area"), { data: names("Oslo", "Bergen") })
  await expect("between", cities().gte("population", 300).lte("population", 1000), { data: names("Oslo") })
  await expect("like", cities().like("name", "Ber%").order("name"), { data: names("Bergen", "Berlin") })
  await expect("like all", cities().likeAllOf("name", ["B%", "%n"]).order("name"), { data: names("Bergen", "Berlin") })
  await expect("like any", cities().likeAnyOf("name", ["O%", "%lin"]).order("name"), { data: names("Berlin", "Oslo") })
  await expect("ilike all", cities().ilikeAllOf("name", ["b%", "%GEN"]), { data: names("Bergen") })
  await expect("ilike any", cities().ilikeAnyOf("name", ["o%", "x%"]), { data: names("Oslo") })
  await expect("regex", cities().regexMatch("name", "^B.*n$").order("name"), { data: names("Bergen", "Berlin") })
  await expect("regex without case", cities().regexIMatch("name", "^o"), { data: names("Oslo") })
  await expect("is null", cities().is("country", null), { data: names("Atlantis") })
  await expect("is true", cities().is("capital", true).order("name"), { data: names("Berlin", "Oslo") })
  await expect("is distinct", cities().isDistinct("country", "NO").order("name"), { data: names("Atlantis", "Berlin") })
  await expect("not in", cities().notIn("name", ["Oslo", "Berlin"]).order("name"), { data: names("Atlantis", "Bergen") })
  await expect("not", cities().not("country", "eq", "NO"), { data: names("Berlin") })
  await expect("not in a list", cities().not("name", "in", "(Oslo,Berlin)").order("name"), { data: names("Atlantis", "Bergen") })
  await expect("match", cities().match({ country: "NO", capital: false }), { data: names("Bergen") })
  await expect("contained by", cities().containedBy("tags", ["sea", "fjord"]).order("name"), { data: names("Bergen", "Berlin") })
  await expect("overlaps", cities().overlaps("tags", ["ski", "sun"]), { data: names("Oslo") })
  await expect("contains an object", cities().contains("data", { mayor: { name: "Anne" } }), { data: names("Oslo") })
  await expect("within JSON", cities("name,mayor:data->mayor->>name").eq("data->mayor->>name", "Anne"), { data: [{ name: "Oslo", mayor: "Anne" }] })
  await expect("number within JSON", cities().gt("data->trams", 10), { data: names("Berlin") })
  await expect("order by JSON", cities().not("data", "is", null).order("data->trams", { ascending: false }), { data: names("Berlin", "Oslo") })
  await expect("two orders", cities().order("country", { nullsFirst: true }).order("name", { ascending: false }), {
    data: names("Atlantis", "Berlin", "Oslo", "Bergen"),
  })
  await expect("cast", cities("population::text").eq("id", "osl").single(), { data: { population: "700" } })
  await expect("alias", cities("title:name").eq("id", "osl").single(), { data: { title: "Oslo" } })
  await expect("without nulls", cities("name,country").eq("id", "atl").stripNulls(), { data: names("Atlantis") })
  await expect("planned", cities("*", { count: "planned", head: true }), { count: 4 })
  await expect("estimated", cities("*", { count: "estimated" }).limit(1), { count: 4, status: 206 })
  await expect("past the end", cities("*", { count: "exact" }).range(10, 19), { error: "PGRST103", status: 416 })
  await expect("one too many", cities().eq("country", "NO").maybeSingle(), { error: "PGRST116" })

  await db.from("trips").insert([{ id: "t1", from_id: "osl", to_id: "ber", days: 3 }, { id: "t2", from_id: "brg", to_id: null, days: 1 }])
  const trips = (columns) => db.from("trips").select(columns).order("id")
  await expect("two references", trips("id,cities(name)"), { error: "PGRST201", status: 300 })
  await expect("by the column", trips("id,from:from_id(name),to:to_id(name)"), {
    data: [{ id: "t1", from: { name: "Oslo" }, to: { name: "Berlin" } }, { id: "t2", from: { name: "Bergen" }, to: null }],
  })
  await expect("by the constraint", trips("id,to:cities!trips_to_id_fkey(name)").eq("id", "t1"), { data: [{ id: "t1", to: { name: "Berlin" } }] })
  await expect("spread", trips("id,...cities!to_id(to:name)"), { data: [{ id: "t1", to: "Berlin" }, { id: "t2", to: null }] })
  await expect("with one", trips("id,to:to_id(name)").not("to", "is", null), { data: [{ id: "t1", to: { name: "Berlin" } }] })
  await expect("without one", trips("id,to:to_id(name)").is("to", null), { data: [{ id: "t2", to: null }] })
  await expect("embedded filter, order and limit",
    db.from("cities").select("name,trips!from_id(id)").eq("id", "osl").gt("trips.days", 2)
      .order("days", { referencedTable: "trips", ascending: false }).limit(1, { referencedTable: "trips" }),
    { data: [{ name: "Oslo", trips: [{ id: "t1" }] }] })
  await expect("or on the embedded", db.from("cities").select("name,trips!from_id!inner(id)")
    .or("days.eq.1,days.gt.9", { referencedTable: "trips" }), { data: [{ name: "Bergen", trips: [{ id: "t2" }] }] })
  await expect("not embedded", cities().eq("trips.days", 1), { error: "PGRST108", status: 400 })

  await expect("insert one", db.from("cities").insert({ id: "rom", name: "Rome", tags: ["sun"] }).select("id").single(), { data: { id: "rom" }, status: 201 })
  await expect("counted insert", db.from("cities").insert({ id: "par", name: "Paris" }, { count: "exact" }), { count: 1, status: 201 })
  await expect("missing value", db.from("cities").insert({ country: "SE" }), { error: "23502" })
  await expect("wrong type", db.from("cities").insert({ name: "X", population: "many" }), { error: "23514" })
  await expect("a value of another type", cities().eq("population", "many"), { error: "22P02", status: 400 })
  await expect("counted update", db.from("cities").update({ country: "IT" }, { count: "exact" }).eq("id", "rom"), { count: 1, status: 204 })
  await expect("update of none", db.from("cities").update({ country: "IT" }).eq("id", "none").select(), { data: [], status: 200 })
  await expect("too many affected", db.from("cities").delete().eq("country", "NO").maxAffected(1), { error: "PGRST124", status: 400 })
  await expect("single or nothing", db.from("cities").update({ capital: true }).eq("country", "NO").select().single(), { error: "PGRST116", status: 406 })
  await expect("nothing was changed", cities().eq("capital", true).order("name"), { data: names("Berlin", "Oslo") })
  await expect("delete without a filter", db.from("cities").delete(), { error: "21000", status: 400 })
  await expect("counted delete", db.from("cities").delete({ count: "exact" }).in("id", ["rom", "par"]), { count: 2, status: 204 })
  await expect("unknown column", cities("name,mayor"), { error: "42703", status: 400 })
  await expect("unknown column of an insert", db.from("cities").insert({ name: "X", mayor: "Y" }), { error: "PGRST204" })
  await expect("another schema", db.schema("private").from("cities").select(), { error: "PGRST106", status: 406 })
  await assert.rejects(async () => cities().eq("population", "many").throwOnError(), { code: "22P02" })
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
