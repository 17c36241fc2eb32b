// Lets each address call it twice, counted in Redis. The window is long, so that a test rarely
// crosses into the next one.
import { Ratelimit } from "npm:@upstash/ratelimit"
import { Redis } from "npm:@upstash/redis"

const redis = new Redis({ url: `${Deno.env.get("SERVICES")}/redis`, token: "token" })
// By default, the package admits a request after five seconds, which a busy machine can exceed.
const limits = new Ratelimit({ redis, limiter: Ratelimit.fixedWindow(2, "20 d"), analytics: false, timeout: 0 })

Deno.serve(async (request) => {
  const address = request.headers.get("x-forwarded-for")?.split(",")[0] ?? "anonymous"
  const { success, remaining } = await limits.limit(address)
  return new Response(success ? "ok" : "Too many requests", { status: success ? 200 : 429, headers: { "X-RateLimit-Remaining": String(remaining) } })
})
