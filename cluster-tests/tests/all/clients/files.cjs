// Files by supabase-js, each call at the next node. `node files.cjs write|read`
const assert = require("node:assert/strict")
const { createHash } = require("node:crypto")
const { createClient } = require("@supabase/supabase-js")
const ws = require("ws")

const nodes = process.env.NODES.split(",")
let calls = 0
const rotating = (input, init) => {
  const url = new URL(typeof input === "string" ? input : input.url)
  calls += 1
  return fetch(nodes[calls % nodes.length] + url.pathname + url.search, init)
}
const client = (key) =>
  createClient(nodes[0], key, { global: { fetch: rotating }, auth: { persistSession: false }, realtime: { transport: ws } })
const files = client(process.env.SERVICE_KEY).storage
const stranger = client(process.env.PUBLISHABLE_KEY).storage

const done = async (call) => {
  const { data, error } = await call
  assert.equal(error, null, error && `${error.status} ${error.statusCode} ${error.message}`)
  return data
}
const refused = async (call, statusCode) => {
  const { error } = await call
  assert.deepEqual([error?.status, error?.statusCode], [400, statusCode], String(error))
}
// Several parts, the last of them short, and the same bytes in each run.
const long = Buffer.alloc((9 << 20) + 17)
for (let at = 0, n = 1; at < long.length; at += 1) long[at] = (n = (n * 48271) % 2147483647) & 255
const digest = (bytes) => createHash("sha256").update(bytes).digest("hex")
const text = async (call) => (await done(call)).text()
const names = (entries) => entries.map((entry) => (entry.id === null ? `${entry.name}/` : entry.name))

/** The metadata of a copy. supabase-js has no options for it. */
async function copied(sourceKey, options, metadata) {
  const headers = { authorization: `Bearer ${process.env.SERVICE_KEY}`, "content-type": "application/json" }
  if (metadata) headers["x-metadata"] = Buffer.from(JSON.stringify(metadata)).toString("base64")
  const body = JSON.stringify({ bucketId: "photos", sourceKey, destinationKey: "with/metadata", ...options })
  const answer = await rotating(`${nodes[0]}/storage/v1/object/copy`, { method: "POST", headers, body })
  assert.equal(answer.status, 200, await answer.text())
  const info = await done(files.from("photos").info("with/metadata"))
  await done(files.from("photos").remove(["with/metadata"]))
  return info.metadata
}

async function write() {
  await done(files.createBucket("photos", { public: false, fileSizeLimit: "20MB" }))
  await refused(files.createBucket("photos"), "409")
  await done(files.createBucket("site", { public: true, allowedMimeTypes: ["text/*"] }))
  assert.deepEqual((await done(files.listBuckets())).map((bucket) => bucket.id), ["photos", "site"])
  const photos = files.from("photos")

  const { id, fullPath } = await done(photos.upload("a/long.bin", long, { contentType: "application/x-long" }))
  assert.equal(fullPath, "photos/a/long.bin")
  const form = new Blob(["hello"], { type: "text/plain" })
  await done(photos.upload("a/b/hello.txt", form, { cacheControl: "60", metadata: { by: "Ada" } }))
  await done(photos.upload("Å b.txt", "first"))
  await refused(photos.upload("Å b.txt", "second"), "409")
  await done(photos.upload("Å b.txt", "second", { upsert: true }))
  assert.equal(await text(photos.download("Å b.txt")), "second")
  await done(photos.update("Å b.txt", "third"))
  assert.equal(await text(photos.download("Å b.txt")), "third")
  await refused(photos.upload("x".repeat(901), "x"), "400")
  await refused(files.from("site").upload("x", "x", { contentType: "image/png" }), "415")
  await refused(files.from("nowhere").upload("x", "x"), "404")

  const info = await done(photos.info("a/b/hello.txt"))
  assert.deepEqual([info.size, info.contentType, info.cacheControl, info.metadata], [5, "text/plain", "max-age=60", { by: "Ada" }])
  assert.equal((await photos.exists("a/long.bin")).data, true)
  assert.equal((await photos.exists("a/short.bin")).data, false)
  assert.deepEqual(names(await done(photos.list())), ["a/", "Å b.txt"])
  assert.deepEqual(names(await done(photos.list("a"))), ["b/", "long.bin"])
  assert.deepEqual(names(await done(photos.list("a", { search: "LO" }))), ["long.bin"])
  const page = await done(photos.listV2({ limit: 2 }))
  assert.deepEqual([names(page.objects), page.hasNext], [["a/b/hello.txt", "a/long.bin"], true])
  const rest = await done(photos.listV2({ limit: 2, cursor: page.nextCursor }))
  assert.deepEqual([names(rest.objects), rest.hasNext], [["Å b.txt"], false])
  const { folders } = await done(photos.listV2({ prefix: "a/", with_delimiter: true }))
  assert.deepEqual(folders, [{ name: "a/b/", key: "b" }])

  const readInfo = (path, method, key = process.env.SERVICE_KEY) =>
    rotating(`${nodes[0]}/storage/v1/object/info/${path}`, { method, headers: { authorization: `Bearer ${key}` } })
  assert.equal((await readInfo("photos/a/b/hello.txt", "HEAD")).headers.get("etag"), info.etag)
  assert.equal((await (await readInfo("authenticated/photos/missing", "GET")).json()).code, "NoSuchKey")
  assert.equal((await (await readInfo("authenticated/nowhere/missing", "GET")).json()).code, "NoSuchBucket")
  // An object that the caller may not read looks like a missing one.
  const hidden = await readInfo("authenticated/photos/a/b/hello.txt", "GET", process.env.PUBLISHABLE_KEY)
  assert.deepEqual([(await hidden.json()).code, hidden.headers.get("etag")], ["NoSuchKey", null])

  await done(photos.copy("a/long.bin", "copy.bin"))
  assert.deepEqual(await copied("a/b/hello.txt", {}), { by: "Ada" })
  assert.deepEqual(await copied("a/b/hello.txt", { copyMetadata: false }), {})
  assert.deepEqual(await copied("a/b/hello.txt", { copyMetadata: false }, { by: "Bob" }), { by: "Bob" })
  await done(photos.move("a/long.bin", "c/long.bin"))
  await refused(photos.download("a/long.bin"), "404")
  assert.equal((await done(photos.info("c/long.bin"))).id, id)

  const { signedUrl } = await done(photos.createSignedUrl("a/b/hello.txt", 60, { download: "h.txt" }))
  const signed = await rotating(signedUrl)
  assert.equal(await signed.text(), "hello")
  assert.equal(signed.headers.get("content-disposition"), "attachment; filename=h.txt; filename*=UTF-8''h.txt")
  assert.match(signed.headers.get("content-security-policy"), /sandbox/)
  assert.equal((await rotating(signedUrl.replace("hello.txt", "other.txt"))).status, 400)
  const urls = await done(photos.createSignedUrls(["copy.bin", "none"], 60))
  assert.deepEqual(urls.map((url) => [url.path, !url.error]), [["copy.bin", true], ["none", false]])
  const { token } = await done(photos.createSignedUploadUrl("from-stranger.txt"))
  await done(stranger.from("photos").uploadToSignedUrl("from-stranger.txt", token, "by token"))
  assert.equal(await text(photos.download("from-stranger.txt")), "by token")

  await done(files.from("site").upload("index.html", "<p>hello", { contentType: "text/html", cacheControl: "3600" }))
  const { publicUrl } = stranger.from("site").getPublicUrl("index.html").data
  const page1 = await rotating(publicUrl, { headers: { range: "bytes=3-5" } })
  assert.deepEqual([page1.status, await page1.text(), page1.headers.get("content-range")], [206, "hel", "bytes 3-5/8"])
  // A browser asks again before it shows its copy, unless the URL names a version.
  assert.equal(page1.headers.get("cache-control"), "max-age=3600, no-cache")
  const version = await rotating(`${publicUrl}?cacheNonce=2`)
  assert.deepEqual([await version.text(), version.headers.get("cache-control")], ["<p>hello", "max-age=3600"])
  const behind = await rotating(publicUrl, { headers: { range: "bytes=8-" } })
  assert.deepEqual([behind.status, behind.headers.get("content-range")], [416, "bytes */8"])
  const known = { headers: { "if-none-match": page1.headers.get("etag") } }
  assert.equal((await rotating(publicUrl, known)).status, 304)
  await refused(stranger.from("photos").download("copy.bin"), "404")
  await refused(stranger.from("photos").upload("mine.txt", "x"), "403")
  assert.deepEqual(await done(stranger.from("photos").list()), [])

  const removed = await done(photos.remove(["a/b/hello.txt", "none", "from-stranger.txt"]))
  assert.deepEqual(names(removed), ["a/b/hello.txt", "from-stranger.txt"])
  await refused(files.deleteBucket("site"), "409")
  await done(files.emptyBucket("site"))
  await done(files.deleteBucket("site"))
}

// Whatever has happened to a node meanwhile.
async function read() {
  for (const _ of nodes) {
    const found = Buffer.from(await (await done(files.from("photos").download("copy.bin"))).arrayBuffer())
    assert.equal(digest(found), digest(long))
  }
  await done(files.from("photos").upload(`later/${nodes.length}-${Date.now()}.txt`, "still here"))
}

const run = process.argv[2] === "write" ? write : read
run().then(() => process.exit(0), (error) => {
  console.error(error)
  process.exit(1)
})
