// Serves the Edge Function in FUNCTION_FILE on Node.js, at the address in the first argument.
const { createServer } = require("node:http")
const { pathToFileURL } = require("node:url")

const address = process.argv[1]

function serve(handler) {
  const [host, port] = address.split(":")
  createServer(async ({ url, method, headers }, outgoing) => {
    const response = await handler(new Request(`http://${address}${url}`, { method, headers }))
    outgoing.statusCode = response.status
    for (const [name, value] of response.headers) outgoing.setHeader(name, value)
    outgoing.end(await response.text())
  }).listen(Number(port), host)
}

globalThis.Deno = { serve, env: { get: (name) => process.env[name] } }
import(pathToFileURL(process.env.FUNCTION_FILE).href)
