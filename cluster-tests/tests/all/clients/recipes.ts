// Uses the shop that docs/guides/recipes.md builds. The test copies this file next to the modules of
// that page, and compiles all of them with `tsc --strict`.
import assert from "node:assert/strict"
import { execSync } from "node:child_process"
import { setTimeout as sleep } from "node:timers/promises"
import { Constants, type Enums, type Tables } from "../aerodb/database.types.ts"
import type { TablesInsert, TablesUpdate, TransactionOperation } from "../aerodb/database.types.ts"
import { checkout } from "./checkout.ts"
import { connect, type Shop } from "./client.ts"
import { listProducts, setPrice } from "./products.ts"
import { restock } from "./restock.ts"
import { setRole } from "./roles.ts"
import { addMember, createTeam } from "./teams.ts"

type User = { id: string; shop: Shop }
type Job = { key: string; payload: unknown; run_at: string }

const DENIED = { code: "42501" }
const HOUR_MS = 3_600_000

function readVariable(name: string): string {
  const value = process.env[name]
  assert.ok(value, `${name} is not set`)
  return value
}

const url = readVariable("AERODB_URL")
const visitor = connect(url, readVariable("PUBLISHABLE_KEY"))

async function signUp(name: string): Promise<User> {
  const shop = connect(url, readVariable("PUBLISHABLE_KEY"))
  const { data, error } = await shop.auth.signUp({
    email: `${name}@example.com`,
    password: "correct horse battery staple",
    options: { data: { role: "manager" } },
  })
  if (error) throw error
  assert.ok(data.user)
  return { id: data.user.id, shop }
}

/** Only the checks use this, to see pending jobs and to make one due. The app never does. */
async function callAsOperator(path: string, body?: unknown): Promise<unknown> {
  const response = await fetch(url + path, {
    method: body === undefined ? "GET" : "POST",
    headers: {
      authorization: `Bearer ${readVariable("AERODB_TOKEN")}`,
      "content-type": "application/json",
    },
    body: body === undefined ? undefined : JSON.stringify(body),
  })
  const text = await response.text()
  assert.ok(response.ok, `${path}: ${text}`)
  return JSON.parse(text)
}

async function listReminders(): Promise<Job[]> {
  const page = (await callAsOperator("/admin/jobs?target=remind")) as { items: Job[] }
  return page.items
}

async function readStock(id: string): Promise<number> {
  const { data, error } = await visitor.from("products").select("stock").eq("id", id).single()
  if (error) throw error
  return data.stock
}

/** Never called. The compiler fails if the generated types accept one of the marked lines. */
export function checkTypes(shop: Shop): unknown[] {
  const row: Tables<{ schema: "public" }, "counters"> = { name: "orders", total: 1 }
  const team: TablesInsert<"teams"> = { name: "Acme" }
  // @ts-expect-error The name is required.
  const nameless: TablesInsert<"teams"> = {}
  // @ts-expect-error The price is a number.
  const change: TablesUpdate<"products"> = { price_cents: "free" }
  // @ts-expect-error The enum has no such label.
  const role: Enums<"app_role"> = "owner"
  // @ts-expect-error The table does not exist.
  const operation: TransactionOperation = { op: "delete", collection: "carts", id: "a" }
  // @ts-expect-error The function does not exist.
  const unknown = shop.rpc("check_out", { cart: [] })
  const inline = shop.rpc("transaction", {
    operations: [{ op: "insert", collection: "teams", document: team }],
  })
  return [row, nameless, change, role, operation, unknown, inline, shop.rpc("remind", { order: 1 })]
}

async function checkRoles(ada: User, ben: User, eve: User): Promise<void> {
  assert.deepEqual([...Constants.public.Enums.app_role], ["customer", "manager"])
  const promoted = await ben.shop.from("profiles").update({ role: "manager" }).eq("id", ben.id)
  assert.equal(promoted.error?.code, DENIED.code)
  await assert.rejects(setRole(ben.shop, ben.id, "manager"), DENIED)
  await ben.shop.from("profiles").update({ name: "Ben" }).eq("id", ben.id).throwOnError()
  const own = await ben.shop.from("profiles").select("name, role").throwOnError()
  assert.deepEqual(own.data, [{ name: "Ben", role: "customer" }])

  execSync(readVariable("APPOINT_MANAGER"), { stdio: "inherit" })
  for (const role of ["manager", "customer"] as const) {
    await setRole(ada.shop, eve.id, role)
    assert.equal((await eve.shop.rpc("is_manager").throwOnError()).data, role === "manager")
  }
}

async function checkPrivateFields(ada: User, ben: User): Promise<void> {
  for (const shop of [visitor, ben.shop]) {
    assert.equal((await shop.from("products").select("cost_cents")).error?.code, DENIED.code)
    const probe = await shop.from("products").select("id").gt("cost_cents", 200)
    assert.equal(probe.error?.code, DENIED.code)
    await assert.rejects(setPrice(shop, "mug", 1))
  }
  assert.deepEqual((await ben.shop.rpc("list_costs").throwOnError()).data, [])
  assert.deepEqual((await ada.shop.rpc("list_costs").throwOnError()).data, [
    { product_id: "mug", cents: 400 },
    { product_id: "tea", cents: 150 },
  ])
  const pot = { id: "pot", name: "Teapot", price_cents: 3000, stock: 0 }
  assert.equal((await ben.shop.from("products").insert(pot)).error?.code, DENIED.code)
  await ada.shop.from("products").insert(pot).throwOnError()
  await setPrice(ada.shop, "tea", 600)
  assert.deepEqual(await listProducts(visitor), [
    { id: "mug", name: "Mug", price_cents: 1200 },
    { id: "tea", name: "Green tea", price_cents: 600 },
  ])
}

async function checkTenants(ben: User, eve: User): Promise<void> {
  const team = await createTeam(ben.shop, "Acme")
  const address = { team_id: team, street: "1 Main Street" }
  await ben.shop.from("addresses").insert(address).throwOnError()
  assert.deepEqual((await eve.shop.from("addresses").select("street").throwOnError()).data, [])
  assert.equal((await eve.shop.from("addresses").insert(address)).error?.code, DENIED.code)
  await assert.rejects(addMember(eve.shop, team, eve.id), DENIED)
  const other = await createTeam(eve.shop, "Other")
  const moved = await ben.shop.from("addresses").update({ team_id: other }).eq("team_id", team)
  assert.equal(moved.error?.code, DENIED.code)
  await addMember(ben.shop, team, eve.id)
  const shared = await eve.shop.from("addresses").select("team_id, street").throwOnError()
  assert.deepEqual(shared.data, [address])
}

async function checkCheckout(ada: User, ben: User, eve: User): Promise<void> {
  const cart = [
    { product: "tea", quantity: 2 },
    { product: "mug", quantity: 1 },
  ]
  await assert.rejects(checkout(visitor, cart), DENIED)
  await assert.rejects(checkout(ben.shop, [{ product: "tea", quantity: -1 }]), { code: "23514" })
  await assert.rejects(checkout(ben.shop, []), { code: "P0001" })
  const forged = await ben.shop.from("orders").insert({ id: 9, user_id: ben.id })
  assert.equal(forged.error?.code, DENIED.code)
  const counted = await ben.shop.rpc("increment_counter", { counter: "orders" })
  assert.equal(counted.error?.code, DENIED.code)

  // Five checkouts compete for three mugs. The failed ones return their tea and their number.
  const results = await Promise.allSettled([1, 2, 3, 4, 5].map(() => checkout(ben.shop, cart)))
  const numbers = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []))
  assert.deepEqual(numbers.sort(), [1, 2, 3], JSON.stringify(results))
  assert.deepEqual([await readStock("mug"), await readStock("tea")], [0, 94])
  const order = ben.shop.from("orders").select("total_cents, order_items(quantity)").eq("id", 1)
  const { data } = await order.single().throwOnError()
  assert.deepEqual([data.total_cents, data.order_items.length], [2400, 2])
  assert.deepEqual((await eve.shop.from("order_items").select("order_id").throwOnError()).data, [])

  await assert.rejects(restock(ben.shop, cart))
  await restock(ada.shop, cart)
  assert.deepEqual([await readStock("mug"), await readStock("tea")], [1, 96])
  assert.equal(await checkout(eve.shop, cart), 4)
}

async function checkReminders(ada: User, ben: User): Promise<void> {
  await ben.shop.from("orders").update({ is_paid: true }).eq("id", 1)
  await ada.shop.from("orders").update({ is_paid: true }).eq("id", 2).throwOnError()
  const jobs = await listReminders()
  assert.deepEqual(jobs.map((job) => job.key).sort(), ["1", "3", "4"])
  const job = jobs.find((pending) => pending.key === "1")
  assert.ok(job)
  assert.ok(Math.abs(Date.parse(job.run_at) - Date.now() - HOUR_MS) < HOUR_MS / 6, job.run_at)
  const direct = await ben.shop.functions.invoke("remind", { body: { order: 3 } })
  assert.ok(direct.error)

  // A job that starts despite the payment must not notify.
  const deadline = Date.now() + 60_000
  await callAsOperator("/admin/jobs", { target: "remind", payload: { order: 2 } })
  for (;;) {
    const calls = (await callAsOperator("/admin/functions/remind/invocations")) as {
      items: { status: number | null }[]
    }
    if (calls.items.some((call) => call.status === 204)) break
    assert.ok(Date.now() < deadline, JSON.stringify(calls))
    await sleep(100)
  }

  const due = { target: "remind", key: job.key, payload: job.payload, replace: true }
  await callAsOperator("/admin/jobs", due)
  for (;;) {
    const { data } = await ben.shop.from("notifications").select("message").throwOnError()
    if (data.length > 0) return assert.deepEqual(data, [{ message: "Order 1 is unpaid" }])
    assert.ok(Date.now() < deadline, "the reminder did not arrive")
    await sleep(100)
  }
}

async function checkRateLimit(ada: User, eve: User): Promise<void> {
  const cart = [{ product: "tea", quantity: 1 }]
  for (let count = 0; count < 10; count += 1) await checkout(ada.shop, cart)
  await assert.rejects(checkout(ada.shop, cart), { code: "rate_limited" })
  assert.equal(await checkout(eve.shop, cart), 15)
}

async function main(): Promise<void> {
  const [ada, ben, eve] = [await signUp("ada"), await signUp("ben"), await signUp("eve")]
  await checkRoles(ada, ben, eve)
  await checkPrivateFields(ada, ben)
  await checkTenants(ben, eve)
  await checkCheckout(ada, ben, eve)
  await checkReminders(ada, ben)
  await checkRateLimit(ada, eve)
}

main().then(
  () => process.exit(0),
  (error: unknown) => {
    console.error(error)
    process.exit(1)
  },
)
