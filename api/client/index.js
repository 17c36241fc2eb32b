// A `fetch` for clients that know one URL, such as supabase-js: it goes on at another node of an
// AeroDB cluster when one does not answer.
//
//   import { createClient } from "@supabase/supabase-js"
//   import { anyNode } from "aerodb"
//
//   const urls = ["http://db1:7400", "http://db2:7400", "http://db3:7400"]
//   const any = anyNode(urls)
//   const supabase = createClient(urls[0], key, { global: { fetch: any }, realtime: { transport: any } })

// How long one node may take for a request that can be repeated, and how long all of them together,
// milliseconds.
const ATTEMPT_MS = 10_000
const TOTAL_MS = 30_000
const PAUSE_MS = 200

// How long one node may take to begin its answer to a copy for apps without a network while there
// are others to ask, milliseconds, and what slow networks send in one of them.
const COPY_MS = 3_000
const SENT_BYTES_PER_MS = 10

// Errors of Node.js that mean that the request has not reached a server.
const NOT_SENT = new Set(["ECONNREFUSED", "ENOTFOUND", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT"])

// How long a node may take to open a WebSocket, milliseconds.
const OPEN_MS = 5_000

/** Makes a `fetch`, which is also a `WebSocket`, that uses any of the nodes at `urls`. */
export function anyNode(urls, options = {}) {
  const { fetch: send = globalThis.fetch, WebSocket = globalThis.WebSocket, attemptMs = ATTEMPT_MS, totalMs = TOTAL_MS } = options
  // A proxy may have a node below a path.
  const nodes = urls.map((url) => new URL(url).href.replace(/\/+$/, ""))
  if (nodes.length === 0) throw new TypeError("anyNode requires the URL of at least one node")
  // The node that answered last.
  let current = 0

  // `new` makes a WebSocket, a call fetches.
  return function AnyNode(input, init) {
    if (!new.target) return fetchFromAnyNode(input, init)
    const next = (node) => {
      if (current === node) current = (node + 1) % nodes.length
    }
    return new NodeSocket(input, init, { WebSocket, nodes, next, node: () => current })
  }

  async function fetchFromAnyNode(input, init) {
    const request = new Request(input, init)
    const url = new URL(request.url)
    const address = url.origin + url.pathname
    const asked = nodes.find((node) => address.startsWith(`${node}/`))
    if (!asked) return send(input, init)
    const path = address.slice(asked.length)
    const headers = new Headers(request.headers)
    const reads = request.method === "GET" || request.method === "HEAD"
    if (!reads && path.startsWith("/rest/v1/") && !headers.has("idempotency-key")) {
      headers.set("idempotency-key", crypto.randomUUID())
    }
    const refreshes = path === "/auth/v1/token" && url.searchParams.get("grant_type") === "refresh_token"
    const repeatable = reads || refreshes || headers.has("idempotency-key")
    const body = reads ? undefined : await request.arrayBuffer()
    const end = Date.now() + totalMs
    // The server does each change of a copy once, however often it comes. The copy itself decides
    // when to try again: here each node is asked once, and one more without a limit if any was
    // silent, as a long answer may need it.
    const isCopy = nodes.length > 1 && path.startsWith("/offline/v1/")
    const copyMs = Math.min(attemptMs, COPY_MS) + (body?.byteLength ?? 0) / SENT_BYTES_PER_MS
    let wasSilent = false
    const limit = (attempt) => {
      if (isCopy) return attempt < nodes.length ? copyMs : undefined
      return repeatable ? Math.min(attemptMs, end - Date.now()) : undefined
    }

    for (let attempt = 0; ; attempt += 1) {
      const node = current
      // Later requests go to another node, too: a write that failed here may be sent again.
      const moveOn = () => {
        // Another request may have moved on already.
        if (current === node) current = (node + 1) % nodes.length
      }
      const isInTime = (attempt + 1) % nodes.length !== 0 || Date.now() + PAUSE_MS < end
      const mayRepeat = (isSafe) => {
        if (isCopy) return attempt + 1 < nodes.length + (wasSilent ? 1 : 0)
        return isInTime && isSafe
      }
      const { signal, done } = limited(request.signal, limit(attempt))
      let answer
      let error
      try {
        answer = await send(nodes[node] + path + url.search, {
          method: request.method, headers, body, signal, credentials: request.credentials, redirect: request.redirect,
        })
        // An answer streams on for as long as the caller reads it.
        done()
        if (answer.status !== 503) return answer
        moveOn()
        if (!mayRepeat(repeatable)) return answer
      } catch (failure) {
        done()
        // A caller that has lost interest says nothing of the node.
        if (!request.signal.aborted || request.signal.reason?.name !== "AbortError") moveOn()
        error = failure
        wasSilent ||= signal.aborted
        const notSent = NOT_SENT.has(failure?.cause?.code)
        if (request.signal.aborted || !mayRepeat(repeatable || notSent)) throw error
      }
      if ((attempt + 1) % nodes.length === 0) await pause(answer, end)
    }
  }
}

// A WebSocket to whichever node opens one. When it closes, the next one that is made begins at
// another node: clients such as supabase-js connect again by themselves.
class NodeSocket {
  #pool
  #url
  // Behind the address of a node; `undefined` for other servers.
  #path
  #protocols
  #socket
  #node
  #binaryType = "blob"
  #listeners = new Map()
  // It was open, and it was closed by its user.
  #opened = false
  #left = false

  constructor(url, protocols, pool) {
    if (!pool.WebSocket) throw new TypeError("WebSocket is not available; pass an implementation: anyNode(urls, { WebSocket: require(\"ws\") })")
    const own = new URL(url)
    this.#pool = pool
    this.#url = own
    this.#protocols = protocols
    const asked = pool.nodes.find((node) => `${own.host}${own.pathname}`.startsWith(`${hostAndPath(node)}/`))
    this.#path = asked && `${own.host}${own.pathname}`.slice(hostAndPath(asked).length)
    // Other servers are left as they are.
    this.#connect(asked ? 0 : pool.nodes.length)
  }

  #connect(attempt) {
    const { WebSocket, nodes, node, next } = this.#pool
    const url = new URL(this.#url)
    if (attempt < nodes.length) {
      this.#node = node()
      const { protocol, host, pathname } = new URL(nodes[this.#node])
      url.protocol = protocol === "https:" ? "wss:" : "ws:"
      url.host = host
      url.pathname = pathname.replace(/\/$/, "") + this.#path
    }
    const socket = new WebSocket(url.href, this.#protocols)
    this.#socket = socket
    socket.binaryType = this.#binaryType
    // Closing a socket that has yet to open fails it.
    const timer = setTimeout(() => socket.close(), OPEN_MS)
    let failure
    socket.onopen = (event) => {
      clearTimeout(timer)
      this.#opened = true
      this.#tell("open", event)
    }
    socket.onmessage = (event) => this.#tell("message", event)
    socket.onerror = (event) => {
      failure = event
      if (this.#opened) this.#tell("error", event)
    }
    socket.onclose = (event) => {
      clearTimeout(timer)
      if (!this.#left) next(this.#node)
      if (!this.#opened && !this.#left && attempt + 1 < nodes.length) return this.#connect(attempt + 1)
      if (!this.#opened && failure) this.#tell("error", failure)
      this.#tell("close", event)
    }
  }

  #tell(type, event) {
    this[`on${type}`]?.(event)
    this.#listeners.get(type)?.forEach((listener) => (listener.handleEvent ?? listener).call(listener, event))
  }

  send(data) {
    this.#socket.send(data)
  }

  close(code, reason) {
    // A node that does not answer heartbeats is left for another.
    if (reason === "heartbeat timeout") this.#pool.next(this.#node)
    this.#left = true
    this.#socket.close(code, reason)
  }

  addEventListener(type, listener) {
    if (!this.#listeners.has(type)) this.#listeners.set(type, new Set())
    this.#listeners.get(type).add(listener)
  }

  removeEventListener(type, listener) {
    this.#listeners.get(type)?.delete(listener)
  }

  get readyState() {
    // Between two attempts it is still connecting.
    return this.#opened || this.#left ? this.#socket.readyState : 0
  }

  get binaryType() {
    return this.#binaryType
  }

  set binaryType(type) {
    this.#binaryType = type
    this.#socket.binaryType = type
  }

  get url() {
    return this.#socket.url
  }

  get protocol() {
    return this.#socket.protocol
  }

  get extensions() {
    return this.#socket.extensions
  }

  get bufferedAmount() {
    return this.#socket.bufferedAmount
  }
}

for (const [name, value] of Object.entries({ CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 })) {
  Object.defineProperty(NodeSocket.prototype, name, { value })
}

// The address of a node without its protocol, which differs for WebSockets.
function hostAndPath(node) {
  return node.slice(node.indexOf("://") + 3)
}

// Ends when the caller gives up, or after `ms` until `done` is called.
function limited(signal, ms) {
  if (ms === undefined) return { signal, done: () => {} }
  const controller = new AbortController()
  const stop = () => controller.abort(signal.reason)
  const timer = setTimeout(() => controller.abort(new DOMException("the node did not answer", "TimeoutError")), Math.max(ms, 1))
  if (signal.aborted) stop()
  signal.addEventListener("abort", stop, { once: true })
  return { signal: controller.signal, done: () => clearTimeout(timer) }
}

// All nodes were asked: an election takes about a second.
function pause(answer, end) {
  const wanted = Number(answer?.headers.get("retry-after") ?? 0) * 1_000
  const ms = Math.min(Math.max(wanted, PAUSE_MS), 1_000, Math.max(end - Date.now(), 0))
  return new Promise((resolve) => setTimeout(resolve, ms))
}
