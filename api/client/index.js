// Client-side failover for supabase-js: a `fetch` and a `WebSocket` that use any node of an AeroDB
// cluster. Nodes serve this module as one file, so it has no imports.
//
//   import { createClient } from "@supabase/supabase-js"
//   import { anyNode } from "aerodb"
//
//   const urls = ["http://db1:7400", "http://db2:7400", "http://db3:7400"]
//   const any = anyNode(urls)
//   const supabase = createClient(urls[0], key, { global: { fetch: any }, realtime: { transport: any } })

// How long one attempt of a repeatable request may take, and how long all of them may take.
const ATTEMPT_MS = 10_000
const TOTAL_MS = 30_000
const PAUSE_MS = 200
// How long a node may take to open a WebSocket.
const OPEN_MS = 5_000
// The default interval between heartbeats on a realtime socket.
const HEARTBEAT_MS = 1_000
// How long a response may be pending before its node's health is checked.
const WATCH_MS = 500
// How long a health check may take before the other nodes are checked too.
const CHECK_MS = 1_000
// How much longer it may take after another node has responded.
const GRACE_MS = 500
// How long a health check may take at all.
const CHECK_MS_MAX = 5_000

// Errors of Node.js that mean that the request has not reached a server.
const NOT_SENT = new Set(["ECONNREFUSED", "ENOTFOUND", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT"])
// Error codes with which a node refuses a request before it runs a function. `overloaded` is not
// among them, because it can also stop a running one.
const NOT_RUN = new Set([
  "fenced", "no_leader", "node_paused", "quorum_lost", "shutting_down", "starting",
  "too_stale", "upgrade_unfinished",
])
// Storage routes that use POST but only read.
const STORAGE_READ = /^\/storage\/v1\/object\/(list|list-v2|sign)\//
const HEARTBEAT_REF = "any-node"

/** Makes a `fetch`, which is also a `WebSocket`, that uses any of the nodes at `urls`. */
export function anyNode(urls, options = {}) {
  const {
    fetch: send = globalThis.fetch, WebSocket = globalThis.WebSocket,
    attemptMs = ATTEMPT_MS, totalMs = TOTAL_MS, heartbeatMs = HEARTBEAT_MS,
  } = options
  // A proxy may have a node below a path.
  const nodes = urls.map((url) => new URL(url).href.replace(/\/+$/, ""))
  if (nodes.length === 0) throw new TypeError("anyNode requires the URL of at least one node")
  const pool = new NodePool(nodes, send)
  // The cursors of channels whose socket has closed.
  const interrupted = new Set()

  // `new` makes a WebSocket, a call fetches.
  return function AnyNode(input, init) {
    if (!new.target) return fetchFromAnyNode(input, init)
    return new NodeSocket(input, init, { WebSocket, pool, heartbeatMs, interrupted })
  }

  async function fetchFromAnyNode(input, init) {
    const request = new Request(input, init)
    const url = new URL(request.url)
    const address = url.origin + url.pathname
    const asked = nodes.find((node) => address.startsWith(`${node}/`))
    if (!asked) return send(input, init)
    const path = address.slice(asked.length)
    const { method, credentials, redirect } = request
    const headers = new Headers(request.headers)
    const reads = method === "GET" || method === "HEAD"
    const getsKey = !reads && path.startsWith("/rest/v1/") && !headers.has("idempotency-key")
    if (getsKey) headers.set("idempotency-key", crypto.randomUUID())
    // Only the server knows whether an RPC is a deployed function, which ignores the key. It
    // refuses to run one for a request that is marked as a retry.
    const runsOnce = path.startsWith("/rest/v1/rpc/") && (getsKey || !headers.has("idempotency-key"))
    const refreshes = path === "/auth/v1/token" && url.searchParams.get("grant_type") === "refresh_token"
    // The server deduplicates offline sync, which has its own timeouts and retries.
    const isSync = nodes.length > 1 && path.startsWith("/offline/v1/")
    const readsStorage = method === "POST" && STORAGE_READ.test(path)
    const repeatable = reads || readsStorage || refreshes || isSync || headers.has("idempotency-key")
    const body = reads ? undefined : await request.arrayBuffer()
    const end = Date.now() + (isSync ? 0 : totalMs)

    for (let attempt = 0; ; attempt += 1) {
      // This request gets one chance, so it must not go to a node that is already silent.
      if (!repeatable) await pool.check(pool.current)
      const node = pool.current
      const endsRound = (attempt + 1) % nodes.length === 0
      const hasTime = () => !endsRound || Date.now() + PAUSE_MS < end
      const controller = followSignal(request.signal)
      const abandon = () => controller.abort(new DOMException("the node stopped responding", "TimeoutError"))
      const timer = repeatable && !isSync ? setTimeout(abandon, Math.min(attemptMs, end - Date.now())) : undefined
      // A busy connection can delay a health check, so a request that would be lost, or that every
      // node has seemed to ignore, needs more than one to fail.
      const failures = repeatable ? 1 + Math.floor(attempt / nodes.length) : 2
      const unwatch = pool.watch(node, failures, abandon)
      let response
      try {
        response = await send(nodes[node] + path + url.search, {
          method, headers, body, credentials, redirect, signal: controller.signal,
        })
        // A load balancer returns 502 when it loses the node, which may have run the request.
        const isLost = response.status === 502 && repeatable && !response.headers.has("aerodb-node")
        if (response.status !== 503 && !isLost) {
          return nodes.length > 1 ? watchBody(response, () => pool.watch(node, 2, abandon)) : response
        }
        pool.leave(node)
        if (runsOnce && !(await wasRefused(response))) headers.set("aerodb-retry", "true")
        // Storage returns 503 only if it has not written the object.
        if (!hasTime() || !(repeatable || path.startsWith("/storage/v1/"))) return response
      } catch (error) {
        // A cancellation says nothing about the node.
        if (!request.signal.aborted || request.signal.reason?.name !== "AbortError") pool.leave(node)
        const isUnsent = NOT_SENT.has(error?.cause?.code)
        if (request.signal.aborted || !(repeatable || isUnsent) || !hasTime()) throw error
        if (runsOnce && !isUnsent) headers.set("aerodb-retry", "true")
      } finally {
        clearTimeout(timer)
        unwatch()
      }
      if (endsRound) await pause(response, end)
    }
  }
}

// Whether a node says that it has run nothing. A function can pass on such an error of its own
// request, so the node marks the responses of functions.
async function wasRefused(response) {
  if (response.headers.get("x-relay-error") === "false") return false
  const body = await response.clone().json().catch(() => undefined)
  return NOT_RUN.has(body?.code)
}

// Tracks which node to use. A frozen or powered-off machine closes no socket, and no timeout can
// tell it from a slow query or network. So a node counts as silent only if it ignores a health
// check to which another node responds.
class NodePool {
  /** The index of the node for the next request or socket. */
  current = 0
  #send
  #checks = new Map()

  constructor(urls, send) {
    this.urls = urls
    // A browser's `fetch` must not be called as a method.
    this.#send = (url, init) => send(url, init)
  }

  /** Stops using `node`, unless another request has already done so. */
  leave(node, next = (node + 1) % this.urls.length) {
    if (this.current === node) this.current = next
  }

  /** Calls `onSilent` after `failures` successive failed checks. Returns a stop function. */
  watch(node, failures, onSilent) {
    let timer
    let isStopped = false
    const schedule = (remaining) => {
      if (isStopped || this.urls.length === 1) return
      if (remaining === 0) return onSilent()
      timer = setTimeout(async () => {
        schedule((await this.check(node)) === "silent" ? remaining - 1 : failures)
      }, WATCH_MS)
    }
    schedule(failures)
    return () => {
      isStopped = true
      clearTimeout(timer)
    }
  }

  /**
   * Resolves to "alive", "closed", "silent" or "unknown", and leaves a closed or silent node. A
   * closed one refuses new connections, but may still finish its requests.
   */
  async check(node) {
    if (this.urls.length === 1) return "unknown"
    if (!this.#checks.has(node)) {
      this.#checks.set(node, this.#compare(node).finally(() => this.#checks.delete(node)))
    }
    return this.#checks.get(node)
  }

  async #compare(node) {
    const own = this.#probe(node)
    if ((await within(CHECK_MS, own)) === "alive") return "alive"
    const responders = [...this.urls.keys()].map(async (index) => {
      const health = await (index === node ? own : this.#probe(index))
      if (health !== "alive") throw new Error(health)
      return index
    })
    const responder = await Promise.any(responders).catch(() => undefined)
    if (responder === undefined) return "unknown"
    const health = (await within(GRACE_MS, own)) ?? "silent"
    if (health !== "alive") this.leave(node, responder)
    return health
  }

  async #probe(node) {
    const controller = new AbortController()
    const timer = setTimeout(() => controller.abort(), CHECK_MS_MAX)
    try {
      // Other origins cannot read this route, but an opaque response shows that the node runs.
      // Browsers use separate connections for requests with credentials, so the check does not
      // wait behind the app's uploads.
      const browserOptions = globalThis.location && { mode: "no-cors", credentials: "include", cache: "no-store" }
      const response = await this.#send(`${this.urls[node]}/health/live`, { ...browserOptions, signal: controller.signal })
      await response.arrayBuffer()
      return response.status < 500 ? "alive" : "closed"
    } catch {
      return controller.signal.aborted ? "silent" : "closed"
    } finally {
      clearTimeout(timer)
    }
  }
}

// Resumes the database changes of one socket's channels where an earlier socket left off. The
// server decides whether the client may read the missed changes, and otherwise sends `compacted`.
class ChangeCursors {
  #interrupted
  #byTopic = new Map()

  constructor(interrupted) {
    this.#interrupted = interrupted
  }

  /** Returns the message to send in place of the app's. */
  rewriteSent(message) {
    const { topic, event, payload, ref } = message
    // supabase-js also leaves when a join times out, and then joins again.
    if (event === "phx_leave" && this.#byTopic.get(topic)?.pendingRef === undefined) this.#forget(topic)
    const bindings = payload?.config?.postgres_changes
    if (event !== "phx_join" || !bindings?.length || payload.resume) return message
    const cursor = this.#take(topic, JSON.stringify(bindings))
    cursor.pendingRef = ref
    this.#byTopic.set(topic, cursor)
    return { ...message, payload: { ...payload, resume: { since: cursor.since } } }
  }

  /** Returns the messages to deliver in place of the server's. */
  rewriteReceived(message) {
    const { topic, event, payload, ref } = message
    const cursor = this.#byTopic.get(topic)
    if (!cursor) return [message]
    if (event === "phx_reply" && ref === cursor.pendingRef) {
      cursor.pendingRef = undefined
      if (payload.status !== "ok") return [message]
      const hasGap = cursor.hasJoined && cursor.since === undefined
      cursor.hasJoined = true
      return hasGap ? [message, buildReloadMessage(topic)] : [message]
    }
    // Anything before the reply belongs to an earlier join, whose changes the app ignores.
    if (cursor.pendingRef !== undefined) return event === "postgres_changes" ? [] : [message]
    if (event === "phx_close") this.#forget(topic)
    if (event === "postgres_changes") {
      // The server resends the changes that followed its last progress report.
      const { revision, position, table } = payload.data
      const key = JSON.stringify([revision, position, table, payload.ids])
      if (cursor.delivered.has(key)) return []
      cursor.delivered.set(key, revision)
    }
    if (event === "system" && payload.revision !== undefined) {
      cursor.since = payload.revision
      for (const [key, revision] of cursor.delivered) {
        if (payload.code || revision <= cursor.since) cursor.delivered.delete(key)
      }
      // The app has not asked for progress reports.
      if (payload.message.startsWith("all changes up to")) return []
    }
    return [message]
  }

  /** Hands the cursors to the next socket. */
  interrupt() {
    for (const cursor of this.#byTopic.values()) this.#interrupted.add(cursor)
    this.#byTopic.clear()
  }

  #take(topic, bindings) {
    const own = this.#byTopic.get(topic)
    if (own?.bindings === bindings) return own
    const matches = [...this.#interrupted].filter((it) => it.topic === topic && it.bindings === bindings)
    if (matches.length > 1) {
      // Clients that share one `anyNode` cannot be told apart, so each has to reload.
      for (const it of matches) Object.assign(it, { since: undefined, hasJoined: true })
    }
    this.#interrupted.delete(matches[0])
    return matches[0] ?? { topic, bindings, since: undefined, hasJoined: false, delivered: new Map() }
  }

  #forget(topic) {
    if (this.#byTopic.delete(topic)) return
    this.#interrupted.delete([...this.#interrupted].find((it) => it.topic === topic))
  }
}

// A WebSocket to whichever node opens one. It closes when that node goes silent or stays unready,
// and the next one starts at another node: clients such as supabase-js reconnect by themselves.
class NodeSocket {
  #options
  #url
  // The path below a node's URL; `undefined` for other servers.
  #path
  #protocols
  #socket
  #node
  #attempt = 0
  #binaryType = "blob"
  #listeners = new Map()
  #state = this.CONNECTING
  // Set for realtime sockets.
  #cursors
  // The timeout for opening, and then the time of the next heartbeat.
  #timer
  #unwatch
  #wasReady = true

  constructor(url, protocols, options) {
    if (!options.WebSocket) throw new TypeError("WebSocket is not available; pass an implementation: anyNode(urls, { WebSocket: require(\"ws\") })")
    const own = new URL(url)
    this.#options = options
    this.#url = own
    this.#protocols = protocols
    const asked = options.pool.urls.find((node) => `${own.host}${own.pathname}`.startsWith(`${hostAndPath(node)}/`))
    this.#path = asked && `${own.host}${own.pathname}`.slice(hostAndPath(asked).length)
    if (this.#path?.startsWith("/realtime/v1/")) this.#cursors = new ChangeCursors(options.interrupted)
    this.#connect()
  }

  #connect() {
    const { WebSocket, pool } = this.#options
    let url = this.#url.href
    if (this.#path) {
      this.#node = pool.current
      url = pool.urls[this.#node].replace(/^http/, "ws") + this.#path + this.#url.search
    }
    const socket = new WebSocket(url, this.#protocols)
    this.#socket = socket
    socket.binaryType = this.#binaryType
    this.#timer = setTimeout(() => this.#abandon(), OPEN_MS)
    if (this.#path) this.#watch()
    let failure
    socket.onopen = (event) => {
      this.#stopTimers()
      this.#state = this.OPEN
      if (this.#cursors && pool.urls.length > 1) this.#scheduleHeartbeat()
      this.#tell("open", event)
    }
    socket.onmessage = (event) => this.#receive(event)
    socket.onerror = (event) => {
      if (this.#state === this.CONNECTING) failure = event
      else this.#tell("error", event)
    }
    socket.onclose = (event) => this.#handleClose(event, failure)
  }

  #watch() {
    this.#unwatch = this.#options.pool.watch(this.#node, 1, () => this.#abandon())
  }

  #stopTimers() {
    clearTimeout(this.#timer)
    this.#unwatch?.()
  }

  #scheduleHeartbeat() {
    this.#timer = setTimeout(() => {
      this.#watch()
      this.#socket.send(this.#encode({ topic: "phoenix", event: "heartbeat", payload: {}, ref: HEARTBEAT_REF }))
    }, this.#options.heartbeatMs)
  }

  #receive(event) {
    // The next socket may already have taken the cursors.
    if (this.#state !== this.OPEN) return
    const message = this.#cursors && decodeMessage(event.data)
    if (!message) return this.#tell("message", event)
    if (message.ref === HEARTBEAT_REF) {
      this.#stopTimers()
      // An election makes a node unready for less time than two heartbeats take.
      const isReady = message.payload.response?.ready !== false
      if (!isReady && !this.#wasReady) return this.#abandon()
      this.#wasReady = isReady
      return this.#scheduleHeartbeat()
    }
    for (const delivered of this.#cursors.rewriteReceived(message)) {
      this.#tell("message", delivered === message ? event : { type: "message", data: this.#encode(delivered) })
    }
  }

  #encode({ join_ref, ref, topic, event, payload }) {
    const usesArrays = this.#url.searchParams.get("vsn")?.startsWith("2.")
    return JSON.stringify(usesArrays ? [join_ref, ref, topic, event, payload] : { join_ref, ref, topic, event, payload })
  }

  // Closes without waiting for the closing handshake, which a silent node never completes.
  #abandon() {
    const socket = this.#socket
    socket.onopen = socket.onmessage = socket.onerror = socket.onclose = () => {}
    if (socket.terminate) socket.terminate()
    else socket.close()
    this.#handleClose({ type: "close", code: 1006, reason: "the node is unavailable", wasClean: false })
  }

  #handleClose(event, failure) {
    const { pool } = this.#options
    this.#stopTimers()
    this.#cursors?.interrupt()
    if (this.#state !== this.CLOSING) pool.leave(this.#node)
    this.#attempt += 1
    if (this.#state === this.CONNECTING && this.#path && this.#attempt < pool.urls.length) return this.#connect()
    this.#state = this.CLOSED
    if (failure) this.#tell("error", failure)
    this.#tell("close", event)
  }

  #tell(type, event) {
    this[`on${type}`]?.(event)
    this.#listeners.get(type)?.forEach((listener) => (listener.handleEvent ?? listener).call(listener, event))
  }

  send(data) {
    const message = this.#cursors && decodeMessage(data)
    const sent = message && this.#cursors.rewriteSent(message)
    this.#socket.send(sent === message ? data : this.#encode(sent))
  }

  close(code, reason) {
    if (this.#state === this.CLOSED) return
    if (reason === "heartbeat timeout") this.#options.pool.leave(this.#node)
    this.#state = this.CLOSING
    this.#stopTimers()
    this.#cursors?.interrupt()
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
    return this.#state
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

// Reads a realtime message of either protocol version. Returns `undefined` for anything else.
function decodeMessage(data) {
  if (typeof data !== "string") return undefined
  try {
    const message = JSON.parse(data)
    if (!Array.isArray(message)) return message
    const [join_ref, ref, topic, event, payload] = message
    return { join_ref, ref, topic, event, payload }
  } catch {
    return undefined
  }
}

// The message with which the server, too, reports a gap in a channel's changes.
function buildReloadMessage(topic) {
  const payload = {
    status: "ok", extension: "postgres_changes", channel: topic.replace("realtime:", ""),
    code: "compacted", message: "the channel may have missed changes: reload the documents",
  }
  return { topic, event: "system", payload }
}

// Runs `watch` during each read of the body, because a node can go silent in the middle of it.
function watchBody(response, watch) {
  // React Native has no streams.
  if (![200, 201, 206].includes(response.status) || !response.body?.getReader) return response
  const reader = response.body.getReader()
  const body = new ReadableStream({
    async pull(controller) {
      const { done, value } = await reader.read().finally(watch())
      if (done) controller.close()
      else controller.enqueue(value)
    },
    cancel: (reason) => reader.cancel(reason),
  })
  return Object.defineProperties(new Response(body, response), {
    url: { value: response.url }, redirected: { value: response.redirected },
  })
}

// Returns a controller that also aborts when `signal` does.
function followSignal(signal) {
  const controller = new AbortController()
  const abort = () => controller.abort(signal.reason)
  if (signal.aborted) abort()
  signal.addEventListener("abort", abort, { once: true })
  return controller
}

// Resolves like `promise`, or to `undefined` after `ms`.
function within(ms, promise) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms)
    promise.then(resolve).finally(() => clearTimeout(timer))
  })
}

// All nodes were asked: an election takes about a second.
function pause(answer, end) {
  const wanted = Number(answer?.headers.get("retry-after") ?? 0) * 1_000
  const ms = Math.min(Math.max(wanted, PAUSE_MS), 1_000, Math.max(end - Date.now(), 0))
  return new Promise((resolve) => setTimeout(resolve, ms))
}
