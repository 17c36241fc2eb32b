// Sends a notification to phones by Firebase, as a service account.
import { importPKCS8, SignJWT } from "https://esm.sh/jose@6"

const account = JSON.parse(Deno.env.get("SERVICE_ACCOUNT")!)

async function accessToken() {
  const key = await importPKCS8(account.private_key, "RS256")
  const claims = new SignJWT({ scope: "https://www.googleapis.com/auth/firebase.messaging" })
  const assertion = await claims.setProtectedHeader({ alg: "RS256", typ: "JWT" }).setIssuer(account.client_email)
    .setAudience(account.token_uri).setIssuedAt().setExpirationTime("1h").sign(key)
  const grant = new URLSearchParams({ grant_type: "urn:ietf:params:oauth:grant-type:jwt-bearer", assertion })
  return (await (await fetch(account.token_uri, { method: "POST", body: grant })).json()).access_token
}

Deno.serve(async (request) => {
  const { record } = await request.json()
  const answer = await fetch(`${Deno.env.get("SERVICES")}/fcm/messages:send`, {
    method: "POST",
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${await accessToken()}` },
    body: JSON.stringify({ message: { token: record.fcm_token, notification: { title: "Hi", body: record.body } } }),
  })
  return Response.json(await answer.json(), { status: answer.status })
})
