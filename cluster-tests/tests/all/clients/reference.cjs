// Calls of supabase-js's reference that the other scripts lack, each at the next of three nodes.
const assert = require("node:assert/strict")
const { createHmac } = require("node:crypto")
const { readFileSync } = require("node:fs")
const { gunzipSync, gzipSync } = require("node:zlib")
const { createClient } = require("@supabase/supabase-js")
const ws = require("ws")

const nodes = process.env.NODES.split(",")
let calls = 0
const rotating = (input, init) => {
  const url = new URL(typeof input === "string" ? input : input.url)
  calls += 1
  return fetch(nodes[calls % nodes.length] + url.pathname + url.search, init)
}
const client = (key) => createClient(nodes[0], key, {
  global: { fetch: rotating }, auth: { autoRefreshToken: false }, realtime: { transport: ws },
})
const service = client(process.env.SERVICE_KEY)

async function admin(method, path, body, type = "application/json") {
  const answer = await rotating(nodes[0] + path, {
    method,
    headers: { authorization: `Bearer ${process.env.SERVICE_KEY}`, "content-type": type },
    body: typeof body === "string" ? body : JSON.stringify(body),
  })
  const text = await answer.text()
  assert.ok(answer.ok, `${path}: ${text}`)
  return text && JSON.parse(text)
}

const done = async (call) => {
  const { data, error } = await call
  assert.equal(error, null, error && `${error.status} ${error.code} ${error.message}`)
  return data
}
const refused = async (call, code) => {
  const { error } = await call
  assert.equal(error?.code, code, String(error?.message))
}

async function rows() {
  await admin("POST", "/admin/collections", { name: "planets", ids: "integer" })
  const planets = () => service.from("planets")
  await done(planets().insert([{ name: "Mars", moons: 2 }, { name: "Venus", moons: 0 }]))
  const aborted = new AbortController()
  aborted.abort()
  assert.match((await planets().select().abortSignal(aborted.signal)).error.message, /abort/i)
  assert.deepEqual(await done(planets().select("name").filter("moons", "in", "(0,9)").overrideTypes()), [{ name: "Venus" }])
  assert.deepEqual(await done(planets().select("name").textSearch("name", "mars")), [{ name: "Mars" }])
  // What is not supported says so, and writes nothing.
  await refused(planets().select().rangeGt("moons", "[1,2)"), "PGRST100")
  await refused(planets().select().explain(), "PGRST107")
  await refused(planets().delete().eq("id", 1).rollback(), "PGRST122")
  assert.equal((await planets().select("*", { count: "exact", head: true })).count, 2)
  const { definitions } = await done(service.getOpenApiSpec())
  assert.equal(definitions.planets.properties.id.type, "integer")
}

/** The code that an app for codes shows now. */
function totp(secret) {
  const bits = [...secret].map((letter) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".indexOf(letter).toString(2).padStart(5, "0")).join("")
  const key = Buffer.from(bits.match(/.{8}/g).map((byte) => parseInt(byte, 2)))
  const counter = Buffer.alloc(8)
  counter.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000)))
  const digest = createHmac("sha1", key).update(counter).digest()
  return String((digest.readUInt32BE(digest[19] & 15) & 0x7fffffff) % 1_000_000).padStart(6, "0")
}

/** The code of the newest mail to an address, once there are so many. */
async function mailedCode(email, count) {
  for (const end = Date.now() + 10_000; Date.now() < end; ) {
    const { items } = await admin("GET", "/admin/mails")
    const found = items.filter((mail) => mail.to === email)
    if (found.length === count) return /code: (\d{6})/.exec(found[0].text)[1]
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
  assert.fail(`not ${count} mails to ${email}`)
}

async function users() {
  await admin("PATCH", "/admin/settings/auth", {
    anonymous_users: true, autoconfirm: false, smtp_url: "keep:", mail_sender: "App <a@x.example>", public_url: nodes[0],
    site_url: "https://app.example", limits: { mail_pause_seconds: 0 },
  })
  const { auth } = client(process.env.PUBLISHABLE_KEY)
  const events = []
  auth.onAuthStateChange((event) => events.push(event))
  const { user } = await done(auth.signInAnonymously({ options: { data: { theme: "dark" } } }))
  assert.deepEqual([user.is_anonymous, user.user_metadata], [true, { theme: "dark" }])
  assert.deepEqual((await done(auth.getUserIdentities())).identities, [])
  await done(auth.signOut({ scope: "local" }))

  const email = "eve@reference.example"
  assert.equal((await done(auth.signUp({ email, password: "correct horse" }))).session, null)
  await done(auth.resend({ type: "signup", email }))
  const token = await mailedCode(email, 2)
  const { session } = await done(auth.verifyOtp({ email, token, type: "signup" }))
  await done(auth.setSession(session))
  assert.deepEqual((await done(auth.getUserIdentities())).identities.map(({ provider }) => provider), ["email"])
  await done(auth.reauthenticate())

  const factor = await done(auth.mfa.enroll({ factorType: "totp", friendlyName: "phone" }))
  const challenge = await done(auth.mfa.challenge({ factorId: factor.id }))
  await done(auth.mfa.verify({ factorId: factor.id, challengeId: challenge.id, code: totp(factor.totp.secret) }))
  assert.equal((await done(auth.mfa.getAuthenticatorAssuranceLevel())).currentLevel, "aal2")
  assert.equal((await done(auth.mfa.listFactors())).totp.length, 1)
  await done(auth.mfa.unenroll({ factorId: factor.id }))

  const guide = readFileSync(`${__dirname}/../../../../docs/guides/mfa.md`, "utf8")
  const example = new Function("app", "prompt", `return (async () => {${guide.split(/```(?:js)?/)[1]}})()`)
  await example({ auth }, (text) => totp(text.match(/[A-Z2-7]{16,}/)[0]))
  const [enrolled] = (await done(auth.mfa.listFactors())).totp
  await done(auth.mfa.unenroll({ factorId: enrolled.id }))

  const { url } = await done(auth.signInWithOAuth({ provider: "company", options: { skipBrowserRedirect: true } }))
  assert.ok(url.startsWith(`${nodes[0]}/auth/v1/authorize?provider=company`), url)
  // A provider that is not set up is asked nothing.
  await refused(auth.signInWithIdToken({ provider: "company", token: "a.b.c" }), "provider_disabled")
  for (const event of ["SIGNED_IN", "SIGNED_OUT", "MFA_CHALLENGE_VERIFIED"]) assert.ok(events.includes(event), `${event}: ${events}`)

  const invited = await done(service.auth.admin.inviteUserByEmail("ivy@reference.example", { data: { team: "red" } }))
  assert.deepEqual(invited.user.user_metadata, { team: "red" })
  assert.deepEqual((await done(service.auth.admin.mfa.listFactors({ userId: invited.user.id }))).factors, [])
}

async function files() {
  const { storage } = service
  await done(storage.createBucket("reference", { public: true }))
  await done(storage.updateBucket("reference", { public: false, fileSizeLimit: 1000 }))
  const bucket = await done(storage.getBucket("reference"))
  assert.deepEqual([bucket.public, bucket.file_size_limit], [false, 1000])
  const reference = storage.from("reference")
  const { data: { publicUrl } } = reference.getPublicUrl("a.png", { transform: { width: 80 }, download: true })
  assert.match(publicUrl, /render\/image\/public\/reference\/a\.png\?download=&width=80/)
  // Bytes that an app has compressed, in a form and as they are.
  const compressed = gzipSync("hello")
  const options = { contentEncoding: "gzip", contentType: "text/plain" }
  await done(reference.upload("raw.txt", compressed, options))
  await done(reference.upload("form.txt", new Blob([compressed], { type: "text/plain" }), options))
  await done(reference.copy("raw.txt", "copy.txt"))
  for (const name of ["raw.txt", "form.txt", "copy.txt"]) {
    assert.equal(await (await done(reference.download(name))).text(), "hello", name)
  }
  await done(reference.copy("raw.txt", "plain.gz", { copyMetadata: false, metadata: { contentEncoding: "" } }))
  const plain = await (await done(reference.download("plain.gz"))).arrayBuffer()
  assert.equal(gunzipSync(Buffer.from(plain)).toString(), "hello")
}

async function channelsAndFunctions() {
  const app = client(process.env.PUBLISHABLE_KEY)
  const channel = app.channel("reference")
  await new Promise((resolve, reject) => channel.subscribe((status, error) => (status === "SUBSCRIBED" ? resolve() : reject(error))))
  assert.equal(app.getChannels().length, 1)
  await app.realtime.setAuth()
  assert.equal(await channel.unsubscribe(), "ok")
  assert.equal(await app.removeChannel(channel), "ok")

  const source = "Deno.serve((request) => Response.json([request.method, new URL(request.url).search, request.headers.get('x-mine')]))"
  await admin("PUT", "/admin/functions/reference", source, "text/javascript")
  const called = await done(app.functions.invoke("reference", { method: "GET", region: "us-east-1", headers: { "x-mine": "1" } }))
  assert.deepEqual(called, ["GET", "?forceFunctionRegion=us-east-1", "1"])
}

async function main() {
  await rows()
  await users()
  await files()
  await channelsAndFunctions()
}

main().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
