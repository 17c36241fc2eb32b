// Receives webhooks signed according to Standard Webhooks (https://www.standardwebhooks.com), such
// as those from AeroDB, Svix, Resend and OpenAI.
//
//   aerodb function deploy NAME.js --access public --env WEBHOOK_SECRET=whsec_...
//
// The endpoint is /functions/v1/NAME on any node.

const CLOCK_SKEW_SECONDS_MAX = 300;

Deno.serve(async (request) => {
  const body = await request.text();
  if (!(await isSigned(request.headers, body))) return new Response("invalid signature", { status: 401 });
  const event = JSON.parse(body);
  // If this response is lost, the sender retries with the same ID.
  console.log("webhook", request.headers.get("webhook-id"), event.type);
  return new Response("done");
});

async function isSigned(headers, body) {
  const [id, sentAt] = [headers.get("webhook-id"), headers.get("webhook-timestamp")];
  if (!(Math.abs(Date.now() / 1000 - Number(sentAt)) < CLOCK_SKEW_SECONDS_MAX)) return false;
  const secret = bytes((Deno.env.get("WEBHOOK_SECRET") ?? "").replace(/^whsec_/, ""));
  const key = await crypto.subtle.importKey("raw", secret, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
  const signed = new TextEncoder().encode(`${id}.${sentAt}.${body}`);
  for (const signature of (headers.get("webhook-signature") ?? "").split(" ")) {
    const [version, value] = signature.split(",");
    if (version === "v1" && (await crypto.subtle.verify("HMAC", key, bytes(value), signed))) return true;
  }
  return false;
}

function bytes(base64) {
  return Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
}
