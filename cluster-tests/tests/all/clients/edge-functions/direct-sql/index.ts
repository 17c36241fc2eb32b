// Uses a PostgreSQL driver, and ends while its transaction holds a lock.
import postgres from "npm:postgres@4"

const url = new URL(Deno.env.get("SUPABASE_DB_URL")!)
const sql = postgres(url.href, { max: 1 })

const connect = (hostname: string) =>
  Deno.connect({ hostname, port: 5432 }).then(() => "connected", (error) => error.name)

Deno.serve(async () => {
  await sql`create table if not exists visits (id int primary key)`
  await sql`begin`
  const [{ id }] = await sql`insert into visits values (${1}) returning id`
  // Only the host in SUPABASE_DB_URL must accept a connection.
  const hosts = [url.hostname, "guessed.db.aerodb.internal", "database.invalid"]
  return Response.json([id, ...(await Promise.all(hosts.map(connect)))])
})
