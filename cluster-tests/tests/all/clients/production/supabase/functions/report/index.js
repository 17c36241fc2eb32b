// POST is the cron job's call. GET returns a secret and a signed URL.
Deno.serve(async (request) => {
  const url = Deno.env.get("SUPABASE_URL")
  const headers = { apikey: Deno.env.get("SUPABASE_SERVICE_ROLE_KEY"), "content-type": "application/json" }
  const post = (path, body) => fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) })
  if (request.method === "POST") {
    await post("/rest/v1/ticks", { id: 1 })
    return new Response()
  }
  const signed = await post("/storage/v1/object/sign/reports/a.txt", { expiresIn: 600 })
  const link = `${url}/storage/v1${(await signed.json()).signedURL}`
  return Response.json({ secret: Deno.env.get("REPORT_SECRET"), link })
})
