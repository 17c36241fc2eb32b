// How each function is called, and what it answers.
const assert = require("node:assert/strict")
const { createHmac, generateKeyPairSync, sign } = require("node:crypto")
const services = require("./services.cjs")

const hmac = (secret, text, encoding = "hex") => createHmac("sha256", secret).update(text).digest(encoding)
const post = (body, headers = {}) => ({
  method: "POST", headers, body: typeof body === "string" || body instanceof FormData || Buffer.isBuffer(body) ? body : JSON.stringify(body),
})
const now = () => Math.floor(Date.now() / 1000)

/** The picture of `thumbnail`: 4 × 4 pixels in two colours. */
const PICTURE = Buffer.from(
  "iVBORw0KGgoAAAANSUhEUgAAAAQAAAAECAIAAAAmkwkpAAAAEElEQVR4nGP4z8AARwzEcQCukw/x0F8jngAAAABJRU5ErkJggg==", "base64")

const discord = generateKeyPairSync("ed25519")
const discordKey = discord.publicKey.export({ format: "jwk" }).x

function interaction(body, isForged) {
  const [text, timestamp] = [JSON.stringify(body), String(now())]
  const signature = sign(null, Buffer.from(timestamp + (isForged ? "x" : "") + text), discord.privateKey).toString("hex")
  return post(text, { "x-signature-ed25519": signature, "x-signature-timestamp": timestamp })
}

function paid(secret) {
  const event = JSON.stringify({ id: "evt_1", object: "event", type: "checkout.session.completed", data: { object: { customer: "cus_1" } } })
  return post(event, { "stripe-signature": `t=${now()},v1=${hmac(secret, `${now()}.${event}`)}` })
}

function slashCommand(secret) {
  const [body, time] = ["channel_id=C1&user_id=U1&text=hi", String(now())]
  return post(body, { "x-slack-request-timestamp": time, "x-slack-signature": `v0=${hmac(secret, `v0:${time}:${body}`)}` })
}

const SECRET = Buffer.from("a secret of webhooks")
function hook(secret) {
  const [body, time] = [JSON.stringify({ user: { email: "ada@example.com" } }), String(now())]
  const signature = hmac(secret, `msg_1.${time}.${body}`, "base64")
  return post(body, { "webhook-id": "msg_1", "webhook-timestamp": time, "webhook-signature": `v1,${signature}` })
}

const update = (text) => post({
  update_id: 1,
  message: {
    message_id: 1, date: 0, chat: { id: 5, type: "private" }, from: { id: 5, is_bot: false, first_name: "A" }, text,
    entities: text.startsWith("/") ? [{ type: "bot_command", offset: 0, length: text.length }] : undefined,
  },
}, { "content-type": "application/json" })

function picture() {
  const form = new FormData()
  form.set("user", "ada")
  form.set("avatar", new File([PICTURE], "me.png", { type: "image/png" }))
  return post(form)
}

const claims = (rest) => ({ sub: "ada", iss: "https://id.example", aud: "app", exp: now() + 3600, ...rest })
const bearer = (token) => ({ headers: { authorization: `Bearer ${token}` } })

/** `deno.json` of all functions. */
exports.importMap = (url) => ({
  imports: { templates: "npm:handlebars", "shared/": "./_shared/", prices: `${url}/modules/prices.ts` },
})

/** Variables of all functions. */
exports.variables = (url) => ({
  SERVICES: url, RESEND_API_KEY: "re_1", RESEND_BASE_URL: url, SENDGRID_API_KEY: "SG.1", STRIPE_API_KEY: "sk_1",
  STRIPE_WEBHOOK_SECRET: "whsec_1", WEBHOOK_SECRET: "hook", HOOK_SECRET: `v1,whsec_${SECRET.toString("base64")}`,
  OPENAI_API_KEY: "sk-1", ANTHROPIC_API_KEY: "sk-ant-1", SLACK_TOKEN: "xoxb-1", SLACK_SIGNING_SECRET: "slack",
  DISCORD_PUBLIC_KEY: Buffer.from(discordKey, "base64url").toString("hex"), TELEGRAM_BOT_TOKEN: "1:a", FUNCTION_SECRET: "s",
  SERVICE_ACCOUNT: JSON.stringify({ client_email: "a@example.com", private_key: services.privateKey, token_uri: `${url}/token` }),
  VAPID_KEY: JSON.stringify(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ format: "jwk" })),
  SENTRY_DSN: `${url.replace("//", "//key@")}/1`,
})

/** `[function, path and options, expected]`: a text, an object as JSON, a pattern, a status or a function. */
exports.cases = (url, { key, token }) => [
  ["resend-mail", ["", post({ record: { name: "Ada", email: "ada@example.com" } })],
    { id: 'ada@example.com: <p class="hello">Hello, Ada &amp; all</p>' }],
  ["sendgrid-mail", ["", post({ to: "ada@example.com" })], { status: 202, id: "ada@example.com invoice.txt" }],
  ["composed-mail", [""], /From: =\?UTF-8\?.*<ase@example.com>[^]*Subject: =\?UTF-8\?[^]*<b>rich<\/b>[^]*YXR0YWNoZWQ=/],
  ["stripe-webhook", ["", paid("whsec_1")], { type: "checkout.session.completed", email: "ada@example.com" }],
  ["stripe-webhook", ["", paid("another")], 400],
  ["stripe-checkout", ["", post({ price: "price_1" })], ({ headers }) =>
    assert.equal(headers.get("location"), "https://pay.example/price_1/order-1")],
  ["signed-webhook", ["", post('{"data":{"id":7}}', { "x-signature": hmac("hook", '{"data":{"id":7}}') })], { order: 7 }],
  ["signed-webhook", ["", post("{}", { "x-signature": hmac("hook", "other") })], 401],
  ["auth-hook", ["", hook(SECRET)], { sent: "ada@example.com" }],
  ["auth-hook", ["", hook("other")], 401],
  ["openai-stream", ["", post({ query: "hello" })], "You said: hello"],
  ["anthropic-events", ["", post({ prompt: "Ada" })], 'data: "Hi, "\n\ndata: "Ada"\n\n'],
  ["slack-command", ["", slashCommand("slack")], { response_type: "ephemeral", text: "Posted at C1 <@U1> asks" }],
  ["slack-command", ["", slashCommand("other")], 401],
  ["discord-bot", ["", interaction({ type: 1 })], { type: 1 }],
  ["discord-bot", ["", interaction({ type: 1 }, true)], 401],
  ["telegram-bot", ["?secret=s", update("/start")], () => assert.ok(services.sent.includes("Welcome! Up and running."))],
  ["telegram-bot", ["?secret=s", update("loud")], () => assert.ok(services.sent.includes("LOUD"))],
  ["hono-api", ["/todos/12?page=2", bearer("sesame")], { id: 12, page: "2" }],
  ["hono-api", ["/todos", post({ task: " buy ", due: "2026-03-01" }, bearer("sesame").headers)], { task: "buy", due: "2026-03-01", tags: [] }],
  ["hono-api", ["/todos", post({ task: "" }, bearer("sesame").headers)], /✖ .*at task/s],
  ["hono-api", ["/todos", post({})], 401],
  ["small-router", ["/hello/%C3%85se"], { hello: "Åse" }],
  ["small-router", ["/assets/icons/home.svg"], { folder: "icons", file: "home", type: "svg" }],
  ["small-router", ["/assets/icons/home.exe"], 404],
  ["jwt-guard", ["", bearer(services.token(claims()))], { sub: "ada", own: "ada" }],
  ["jwt-guard", ["", bearer(services.token(claims({ exp: 1 })))], { code: "ERR_JWT_EXPIRED" }],
  ["push-message", ["", post({ record: { fcm_token: "phone", body: "x" } })], { name: "Bearer google phone" }],
  ["web-push", ["", post({ endpoint: `${url}/push`, keys: services.subscription })], "You have mail (3)"],
  ["secret-notes", ["", post({ note: "Grüße", password: "p" })], async ({ text, call }) => {
    const opened = (password) => call("secret-notes", ["", post({ sealed: JSON.parse(text), password })])
    assert.equal((await opened("p")).text, "Grüße")
    assert.equal((await opened("q")).text, "OperationError")
  }],
  ["storage-upload", ["", picture()], { hasLink: true, type: "image/png", size: PICTURE.length }],
  ["scheduled-cleanup", [""], { removed: [{ id: "old" }], left: 1, week: "Montag, 2. März 2026" }],
  ["link-preview", ["", post({ url: `${url}/page` })], { title: "A & B", links: ["/blog/next", "/top"] }],
  ["feed", [""], /<entry><title>T &amp; W<\/title><link href="https:\/\/a.example\/2"\/><updated>2026-03-04T10:00:00.000Z<\/updated>/],
  ["sitemap", [""], async ({ headers, text, call }) => {
    assert.match(text, /example\/about<.*example\/%C3%A9t%C3%A9</)
    const again = await call("sitemap", ["", { headers: { "if-none-match": headers.get("etag") } }])
    assert.equal(again.status, 304)
  }],
  ["markdown-page", ["", post({ title: "<1>", text: "# Hi\n\n- a **b**" })], /<title>&lt;1&gt;<\/title><h1>Hi<\/h1>\s*<ul>\s*<li>a <strong>b/],
  ["qr-code", ["?text=ticket-1"], /^<svg .*viewBox="0 0 29 29"/],
  ["pdf-invoice", ["", post({ number: 7, lines: ["Tea 3 EUR", "Total 3 EUR"] })], /^%PDF-1.7[^]*%%EOF/],
  ["thumbnail", ["", post(PICTURE)], ({ bytes }) => assert.deepEqual([bytes.readUInt32BE(16), bytes.readUInt32BE(20)], [2, 2])],
  ["og-image", ["?title=A%20%26%20B"], /^<svg .*font-size="72" fill="white">A &amp; B<\/text><\/svg>$/],
  ["reported-errors", [""], ({ text }) => {
    assert.equal(text, '{"id":32}')
    assert.ok(services.sent.includes("out of stock"))
  }],
  ["rate-limit", [""], async ({ headers, call }) => {
    assert.equal(headers.get("x-ratelimit-remaining"), "1")
    assert.deepEqual([(await call("rate-limit", [""])).status, (await call("rate-limit", [""])).status], [200, 429])
  }],
  ["direct-sql", [""], async ({ text, call }) => {
    assert.equal(text, '[1,"connected","ConnectionRefused","NotSupported"]')
    // The same key can be inserted again, because the first transaction was rolled back.
    assert.equal((await call("direct-sql", [""])).text, text)
  }],
  ["nearby", ["", post({ at: [10.75, 59.91], km: 500 })], [{ name: "Oslo", km: 0 }, { name: "Bergen", km: 305 }]],
  ["csv-import", ["", post('city,amount\nOslo,2\n"Bergen",1.5\nOslo,3\n')],
    { sums: { Oslo: 500, Bergen: 150 }, errors: [], id: "2fb4eb80-57e3-57bf-8c93-9cbeadf8ca32" }],
  ["session-token", ["", post({ password: "secret" })], { sub: "ada", ok: true, seconds: 3600 }],
  ["user-notes", ["", { headers: { apikey: key, authorization: `Bearer ${token}` } }],
    { authMode: "user", email: "ada@example.com", data: [{ text: "hello" }] }],
  ["user-notes", ["", { headers: { apikey: key } }], { authMode: "publishable", data: [] }],
  ["user-notes", ["", { headers: { apikey: "another" } }], 401],
  ["s3-link", [""], { text: "hello", isSigned: true }],
]

/** Compares an answer with what is expected. */
exports.compare = async (answer, expected) => {
  const { status, text } = answer
  if (typeof expected === "function") return expected(answer)
  if (typeof expected === "number") return assert.equal(status, expected, text)
  if (expected instanceof RegExp) return assert.match(text, expected)
  if (typeof expected === "string") return assert.equal(text, expected)
  let found
  try {
    found = JSON.parse(text)
  } catch {
    found = text
  }
  return assert.deepEqual(found, expected)
}
