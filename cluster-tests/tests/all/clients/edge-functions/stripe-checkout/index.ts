// Begins a payment. Node's way of checking a signature is used by older code.
import Stripe from "https://esm.sh/stripe@23?target=denonext"

const services = new URL(Deno.env.get("SERVICES")!)
const stripe = new Stripe(Deno.env.get("STRIPE_API_KEY")!, { protocol: "http", host: services.hostname, port: services.port })

Deno.serve(async (request) => {
  const { price } = await request.json()
  const session = await stripe.checkout.sessions.create(
    { mode: "payment", line_items: [{ price, quantity: 2 }], success_url: "https://shop.example/thanks" },
    { idempotencyKey: "order-1" },
  )
  return Response.redirect(session.url, 303)
})
