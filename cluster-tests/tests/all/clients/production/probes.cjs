// Uses the app as an anonymous caller and as a user. Every backend must give the results below.
// This is a process of its own, because Node.js reads NODE_EXTRA_CA_CERTS only at startup.
const assert = require("node:assert/strict")
const { readFileSync } = require("node:fs")
const { createClient } = require("@supabase/supabase-js")
const ws = require("ws")
const { waitFor } = require("./wait.cjs")

const { url, urls = [url], key, siteUrl, secret, mailFile, serviceKey } = JSON.parse(process.argv[2])
const account = { email: "ada@example.com", password: "correct horse 9!" }

async function connect() {
  const source = await (await fetch(`${url}/client.js`)).text()
  const { anyNode } = await import(`data:text/javascript,${encodeURIComponent(source)}`)
  const any = anyNode(urls, { WebSocket: ws })
  return createClient(url, key, { auth: { persistSession: false }, global: { fetch: any }, realtime: { transport: any } })
}

/** The text that the SMTP server received, or that the local node captured. */
async function readEmail() {
  if (mailFile) return readFileSync(mailFile, "utf8").replaceAll("=\r\n", "").replaceAll("=3D", "=")
  const response = await fetch(`${url}/admin/mails`, { headers: { authorization: `Bearer ${serviceKey}` } })
  return (await response.json()).items[0].text
}

async function signUp({ auth }) {
  assert.equal((await auth.signUp({ ...account, password: "short 9!ab" })).error?.code, "weak_password")
  const { data, error } = await auth.signUp(account)
  assert.deepEqual([error, data.session], [null, null])
  assert.equal((await auth.signInWithPassword(account)).error?.code, "email_not_confirmed")
  const link = await waitFor("the email", async () => new URL((await readEmail()).match(/http\S+\/verify\?\S+/)[0]))
  assert.equal(link.origin, url)
  const verified = await fetch(url + link.pathname, { method: "POST", body: link.searchParams, redirect: "manual" })
  assert.equal(new URL(verified.headers.get("location")).origin, siteUrl)
  assert.ifError((await auth.signInWithPassword(account)).error)
}

/** Returns a list that receives the bodies of inserted notes. */
async function subscribe(client) {
  const bodies = []
  let outcome
  await client.realtime.setAuth()
  client.channel("notes")
    .on("system", {}, (message) => { outcome = message })
    .on("postgres_changes", { event: "INSERT", schema: "public", table: "notes" }, (change) => bodies.push(change.new.body))
    .subscribe((_, error) => { outcome ??= error })
  await waitFor("the subscription", () => outcome)
  assert.equal(outcome.status, "ok", outcome.message)
  return bodies
}

async function probe(client) {
  const token = (await client.auth.getSession()).data.session?.access_token ?? key
  const history = await fetch(`${url}/api/notes/1/_history`, { headers: { authorization: `Bearer ${token}` } })
  const signed = await client.storage.from("reports").createSignedUrl("a.txt", 600)
  return {
    notes: (await client.from("notes").select("body")).data,
    internal: (await client.from("internal").select()).error?.code,
    readsHistory: history.ok,
    file: signed.data && await (await fetch(signed.data.signedUrl)).text(),
  }
}

async function main() {
  const anonymous = await connect()
  const user = await connect()
  await signUp(user)
  const anonymousEvents = await subscribe(anonymous)
  const userEvents = await subscribe(user)
  await user.from("notes").insert({ id: 1, body: "draft" }).throwOnError()
  await waitFor("the realtime event", () => userEvents.length > 0)
  await user.from("notes").update({ body: "final" }).eq("id", 1).throwOnError()
  assert.equal((await anonymous.from("notes").insert({ id: 2 })).error?.code, "42501")
  assert.ifError((await user.storage.from("reports").upload("a.txt", "figures")).error)

  const closed = { internal: "42501", readsHistory: false }
  assert.deepEqual(await probe(anonymous), { ...closed, notes: [], file: null })
  assert.deepEqual(await probe(user), { ...closed, notes: [{ body: "final" }], file: "figures" })

  await waitFor("the cron job", async () => (await anonymous.from("ticks").select()).data.length > 0)
  const { data, error } = await user.functions.invoke("report", { method: "GET" })
  assert.ifError(error)
  assert.equal(data.secret, secret)
  assert.equal(new URL(data.link).origin, url)
  assert.equal(await (await fetch(data.link)).text(), "figures")
  assert.deepEqual([anonymousEvents, userEvents], [[], ["draft"]])
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
