// Auth hooks as JavaScript functions, and phone sign-in through supabase-js. Each request goes to
// the next node. Run by `supabase.rs`.
const assert = require("node:assert/strict")
const { randomBytes } = require("node:crypto")
const { createClient } = require("@supabase/supabase-js")
const { project, admin, done, refused, run } = require("./apps/project.cjs")

const nodes = process.env.NODES.split(",")
let requests = 0
const rotating = (input, init) => {
  const url = new URL(typeof input === "string" ? input : input.url)
  requests += 1
  return fetch(nodes[requests % nodes.length] + url.pathname + url.search, init)
}
const connect = (key = project.key) =>
  createClient(project.url, key, {
    global: { fetch: rotating },
    auth: { persistSession: false, autoRefreshToken: false },
    realtime: project.realtime,
  })

const key = randomBytes(32).toString("base64")
// One function serves all hooks. Instead of calling a vendor, it stores messages in a table.
const SOURCE = `
  const bytes = (base64) => Uint8Array.from(atob(base64), (char) => char.charCodeAt(0))
  async function isSigned(headers, body) {
    const algorithm = { name: "HMAC", hash: "SHA-256" }
    const key = await crypto.subtle.importKey("raw", bytes("${key}"), algorithm, false, ["verify"])
    const content = [headers.get("webhook-id"), headers.get("webhook-timestamp"), body].join(".")
    const signature = bytes(headers.get("webhook-signature").slice(3))
    return crypto.subtle.verify("HMAC", key, signature, new TextEncoder().encode(content))
  }
  Deno.serve(async (request) => {
    const body = await request.text()
    if (!(await isSigned(request.headers, body))) return new Response(null, { status: 401 })
    const { metadata, user, claims, sms, email_data } = JSON.parse(body)
    if (claims) return Response.json({ claims: { ...claims, plan: "pro" } })
    if (metadata.name === "before-user-created") {
      const error = { http_code: 403, message: "This country is not supported" }
      return user.phone.startsWith("44") ? Response.json({ error }, { status: 403 }) : Response.json({})
    }
    const stored = await fetch(Deno.env.get("SUPABASE_URL") + "/rest/v1/sent", {
      method: "POST",
      headers: {
        authorization: "Bearer " + Deno.env.get("SUPABASE_SERVICE_ROLE_KEY"),
        "content-type": "application/json",
      },
      body: JSON.stringify({ recipient: sms ? user.phone : user.email, code: sms?.otp ?? email_data.token }),
    })
    return Response.json({}, { status: stored.ok ? 200 : 500 })
  })`

run(async () => {
  await admin("POST", "/admin/sql", {
    sql: `
      create table sent (recipient text primary key, code text not null);
      alter table sent enable row level security;
      create table perks (id int primary key);
      alter table perks enable row level security;
      create policy paying on perks for insert with check (auth.jwt() ->> 'plan' = 'pro');
      create policy visible on perks for select using (auth.jwt() ->> 'plan' = 'pro');`,
  })
  await admin("PUT", "/admin/functions/hooks", SOURCE, "text/javascript")
  const hook = { uri: "function:hooks", secret: `v1,whsec_${key}` }
  const hooks = { custom_access_token: hook, before_user_created: hook, send_email: hook, send_sms: hook }
  await admin("PATCH", "/admin/settings/auth", { hooks })
  const sent = () => connect(project.service).from("sent").select("code")
  const readCode = async (recipient) => (await done(sent().eq("recipient", recipient).single())).code

  const app = connect()
  const { error } = await app.auth.signInWithOtp({ phone: "+447700900000" })
  assert.deepEqual([error.status, error.message], [403, "This country is not supported"])
  const phone = "+15555550100"
  await done(app.auth.signInWithOtp({ phone }))
  await refused(app.auth.verifyOtp({ phone, token: "wrong", type: "sms" }), "otp_expired")
  const token = await readCode("15555550100")
  const { user } = await done(app.auth.verifyOtp({ phone, token, type: "sms" }))
  assert.ok(user.phone === "15555550100" && user.phone_confirmed_at)

  await done(app.from("perks").insert({ id: 1 }))
  await done(app.auth.refreshSession())
  for (const _ of nodes) assert.deepEqual(await done(app.from("perks").select("id")), [{ id: 1 }])
  assert.deepEqual(await done(connect().from("perks").select("id")), [])

  await done(app.auth.updateUser({ phone: "+15555550101" }))
  const change = { phone: "+15555550101", token: await readCode("15555550101"), type: "phone_change" }
  assert.equal((await done(app.auth.verifyOtp(change))).user.id, user.id)

  const email = "ada@hooks.example"
  await done(connect().auth.signInWithOtp({ email }))
  const byEmail = await done(connect().auth.verifyOtp({ email, token: await readCode(email), type: "email" }))
  assert.equal(byEmail.user.email, email)
})
