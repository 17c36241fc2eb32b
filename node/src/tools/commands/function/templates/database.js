// Runs on every change to a collection:
//
//   aerodb function deploy NAME.js --on-change orders:insert,update
//
// A failed invocation is retried with the same `ce-id` header. Pass it as the `Idempotency-Key` so
// that the function's write is applied only once.

const url = Deno.env.get("SUPABASE_URL");
const key = Deno.env.get("SUPABASE_SERVICE_ROLE_KEY");

Deno.serve(async (request) => {
  const { type, table, record, old_record } = await request.json();
  const written = await fetch(`${url}/api/changes_seen`, {
    method: "POST",
    headers: {
      authorization: `Bearer ${key}`,
      "content-type": "application/json",
      "idempotency-key": request.headers.get("ce-id"),
    },
    body: JSON.stringify({ type, table, document: (record ?? old_record).id }),
  });
  if (!written.ok) throw new Error(`write failed: ${written.status} ${await written.text()}`);
  return new Response("done");
});
