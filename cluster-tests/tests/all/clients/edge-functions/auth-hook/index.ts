// A hook of an auth service, signed as Standard Webhooks has it.
import { Webhook } from "https://esm.sh/standardwebhooks@1.4.2"

Deno.serve(async (request) => {
  const payload = await request.text()
  const webhook = new Webhook(Deno.env.get("HOOK_SECRET")!.replace("v1,whsec_", ""))
  try {
    const { user } = webhook.verify(payload, Object.fromEntries(request.headers)) as { user: { email: string } }
    return Response.json({ sent: user.email })
  } catch (error) {
    return Response.json({ error: { http_code: 401, message: (error as Error).message } }, { status: 401 })
  }
})
