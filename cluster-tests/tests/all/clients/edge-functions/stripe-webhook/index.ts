// Takes the webhooks of Stripe, and asks it for the customer.
import Stripe from "npm:stripe@^23"

const services = new URL(Deno.env.get("SERVICES")!)
const stripe = new Stripe(Deno.env.get("STRIPE_API_KEY")!, {
  httpClient: Stripe.createFetchHttpClient(), protocol: "http", host: services.hostname, port: services.port,
})
const cryptoProvider = Stripe.createSubtleCryptoProvider()

Deno.serve(async (request) => {
  const signature = request.headers.get("Stripe-Signature")!
  let event
  try {
    const secret = Deno.env.get("STRIPE_WEBHOOK_SECRET")!
    event = await stripe.webhooks.constructEventAsync(await request.text(), signature, secret, undefined, cryptoProvider)
  } catch (error) {
    return new Response((error as Error).name, { status: 400 })
  }
  const customer = await stripe.customers.retrieve(event.data.object.customer)
  return Response.json({ type: event.type, email: customer.email })
})
