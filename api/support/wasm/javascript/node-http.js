// The clients of `node:http` and `node:https`. They send through `fetch`, so the same network
// restrictions apply. A request's body is buffered, and a response's is streamed.

/** Options of a request or its agent that would change the connection, which the host makes. */
const CONNECTION_OPTIONS = [
  "addRequest", "ca", "cert", "checkServerIdentity", "connect", "createConnection", "key", "localAddress", "lookup", "pfx",
  "socketPath",
];
/** The host sets these itself. */
const CONNECTION_HEADERS = ["connection", "expect", "host", "keep-alive", "transfer-encoding"];

/** Keeps its options, so that a request can refuse them. Old packages call it without `new`. */
function HttpAgent(options) {
  this.options = { ...options };
}
HttpAgent.prototype.destroy = () => {};

function buildRequestUrl(protocol, base, options) {
  const host = options.hostname ?? base?.hostname ?? options.host ?? "localhost";
  const isBareIpv6 = /^[^[].*:.*:|^::/.test(host);
  const origin = new URL(`${options.protocol ?? base?.protocol ?? protocol}//${isBareIpv6 ? `[${host}]` : host}`);
  if (origin.protocol !== protocol) throw new TypeError(`Protocol "${origin.protocol}" not supported. Expected "${protocol}"`);
  origin.port = options.port || base?.port || origin.port;
  const path = options.path || (base ? base.pathname + base.search : "/");
  // Otherwise the path could continue the host name.
  if (!path.startsWith("/")) throw new TypeError("the path of a request must start with a slash");
  return origin.origin + path;
}

/** The `IncomingMessage` for a response of `fetch`. `onData` is called for each chunk. */
function toIncomingMessage(response, onData) {
  async function* readBody() {
    for await (const chunk of response.body ?? []) {
      onData();
      yield encoded(chunk);
    }
    message.complete = true;
  }
  const message = builtin("stream").Readable.from(readBody(), { objectMode: false });
  const headers = Object.fromEntries(response.headers);
  if (headers["set-cookie"]) headers["set-cookie"] = response.headers.getSetCookie();
  return Object.assign(message, {
    complete: false, headers, httpVersion: "1.1", rawHeaders: [...response.headers].flat(), statusCode: response.status,
    statusMessage: response.statusText || (STATUS_CODES[response.status] ?? ""),
  });
}

const defineClientRequest = () => class ClientRequest extends builtin("stream").Writable {
  #url;
  #headers = new Map();
  #body = [];
  #controller = new AbortController();
  #response;
  #timeoutMs;
  #timer;

  constructor(url, options) {
    super({ autoDestroy: false, signal: options.signal });
    const unsupported = CONNECTION_OPTIONS.find((name) => options[name] ?? options.agent?.[name] ?? options.agent?.options?.[name]);
    if (unsupported) throw new TypeError(`the ${unsupported} option of an HTTP request or agent is not supported`);
    if (Array.isArray(options.headers)) throw new TypeError("an array of headers is not supported: pass an object");
    this.#url = url;
    this.method = (options.method ?? "GET").toUpperCase();
    if (options.auth) this.setHeader("authorization", `Basic ${encoded(bytesOf(options.auth), "base64")}`);
    for (const [name, value] of Object.entries(options.headers ?? {})) this.setHeader(name, value);
    this.setTimeout(options.timeout);
  }
  setHeader(name, value) {
    this.#headers.set(name.toLowerCase(), value);
    return this;
  }
  getHeader(name) {
    return this.#headers.get(name.toLowerCase());
  }
  getHeaders() {
    return Object.fromEntries(this.#headers);
  }
  hasHeader(name) {
    return this.#headers.has(name.toLowerCase());
  }
  removeHeader(name) {
    this.#headers.delete(name.toLowerCase());
  }
  /** Emits `timeout` after `ms` without data. As in Node.js, that does not end the request. */
  setTimeout(ms, listener) {
    if (listener) this.once("timeout", listener);
    clearTimeout(this.#timer);
    this.#timeoutMs = ms;
    if (ms && !this.destroyed) this.#timer = setTimeout(() => this.emit("timeout"), ms);
    return this;
  }
  abort() {
    this.destroy();
  }
  _write(chunk, _encoding, done) {
    this.#body.push(chunk);
    done();
  }
  _final(done) {
    this.#send().catch((error) => this.destroy(error));
    done();
  }
  _destroy(error, done) {
    clearTimeout(this.#timer);
    if (this.#response?.complete) return done(error);
    const reset = Object.assign(new Error("socket hang up"), { code: "ECONNRESET" });
    this.#controller.abort();
    this.#response?.destroy(this.#response.listenerCount("error") > 0 ? reset : undefined);
    return done(this.#response ? error : (error ?? reset));
  }
  async #send() {
    const headers = [...this.#headers].filter(([name]) => !CONNECTION_HEADERS.includes(name))
      .flatMap(([name, values]) => [values].flat().map((value) => [name, String(value)]));
    // Unlike `fetch`, Node.js asks for no compression.
    if (!this.hasHeader("accept-encoding")) headers.push(["accept-encoding", "identity"]);
    const body = concatBytes(this.#body);
    const response = await fetch(this.#url, {
      method: this.method, headers, body: body.length > 0 ? body : undefined, redirect: "manual", signal: this.#controller.signal,
    });
    if (this.destroyed) return;
    this.#response = toIncomingMessage(response, () => this.setTimeout(this.#timeoutMs));
    this.#response.once("close", () => this.destroy());
    if (!this.emit("response", this.#response)) this.#response.resume();
  }
};

/** The members of the module for `protocol`, which is `http:` or `https:`. */
function createHttpClient(protocol) {
  const ClientRequest = defineClientRequest();
  function request(...given) {
    const listener = typeof given.at(-1) === "function" ? given.pop() : undefined;
    const base = typeof given[0] === "string" || given[0] instanceof URL ? new URL(given.shift()) : undefined;
    const auth = base?.username ? decodeURIComponent(`${base.username}:${base.password}`) : undefined;
    const options = { auth, ...given[0] };
    const created = new ClientRequest(buildRequestUrl(protocol, base, options), options);
    return listener ? created.once("response", listener) : created;
  }
  return { Agent: HttpAgent, get: (...given) => request(...given).end(), globalAgent: new HttpAgent(), request };
}
