// `Deno.connect` and `node:net`, which reach only the address in `SUPABASE_DB_URL`.
//
// A connection is two requests: the response to a GET carries the server's bytes, and the body of a
// POST carries the client's. The host serves both in memory, and checks the address again.

import { DatabaseProgress } from "./database-progress.ts";
import { DATABASE_HOST_SUFFIX, findHeader, sendRequest } from "./web/fetch.ts";

const ONLY_DATABASE = "functions can connect only to SUPABASE_DB_URL, without TLS: use fetch for other services";

/** Opens a connection. `read` yields null at its end. */
async function openDatabaseStream(host) {
  if (!/^[\w.]+$/.test(host) || !String(host).endsWith(DATABASE_HOST_SUFFIX)) {
    throw new denoErrors.NotSupported(`cannot connect to ${host}: ${ONLY_DATABASE}`);
  }
  const input = sendRequest("GET", `http://${host}/`, "", undefined);
  const { status, headers } = await input.receiveHead();
  if (status !== 200) throw new denoErrors.ConnectionRefused(JSON.parse(new TextDecoder().decode(await input.read())).detail);
  const unsent = [];
  let isEnded = false;
  let wake;
  const source = {
    async read() {
      while (unsent.length === 0 && !isEnded) await new Promise((resolve) => { wake = resolve; });
      return unsent.length > 0 ? concatBytes(unsent.splice(0)) : null;
    },
    cancel: () => void (isEnded = true),
  };
  const output = sendRequest("POST", `http://${host}${findHeader(headers, "location")}`, "", source);
  // Reads report a failure of this request, such as one above `requests_max`.
  output.receiveHead().then(() => output.cancel(), (error) => input.fail(error));
  // Only a connection that waits for a reply keeps the invocation alive.
  const progress = new DatabaseProgress();
  input.holdsInvocation = output.holdsInvocation = false;
  return {
    async read() {
      const bytes = await input.read();
      if (bytes) progress.noteReceived(bytes);
      input.holdsInvocation = progress.awaitsReply;
      return bytes;
    },
    write(bytes) {
      if (isEnded) throw new denoErrors.BrokenPipe("the connection is closed");
      if (bytes.length === 0) return;
      // Drivers reuse their buffers.
      unsent.push(new Uint8Array(bytes));
      progress.noteSent(bytes);
      input.holdsInvocation = true;
      wake?.();
    },
    end() {
      isEnded = true;
      wake?.();
    },
  };
}

/** `Deno.connect`. */
async function connectDenoSocket({ hostname = "127.0.0.1", port }) {
  const stream = await openDatabaseStream(hostname);
  let unread = new Uint8Array();
  const take = async (bytesMax) => {
    while (unread?.length === 0) unread = await stream.read();
    if (unread === null) return null;
    const taken = unread.subarray(0, bytesMax);
    unread = unread.subarray(taken.length);
    return taken;
  };
  const pull = async (controller) => {
    const bytes = await take(Infinity);
    if (bytes) controller.enqueue(bytes);
    else controller.close();
  };
  return {
    localAddr: { transport: "tcp", hostname: "", port: 0 },
    remoteAddr: { transport: "tcp", hostname, port },
    readable: new ReadableStream({ pull, cancel: stream.end }, { highWaterMark: 0 }),
    writable: new WritableStream({ write: stream.write, close: stream.end, abort: stream.end }),
    async read(buffer) {
      if (buffer.length === 0) return 0;
      const bytes = await take(buffer.length);
      if (bytes === null) return null;
      buffer.set(bytes);
      return bytes.length;
    },
    async write(bytes) {
      stream.write(bytes);
      return bytes.length;
    },
    close: stream.end,
    closeWrite: async () => stream.end(),
    // An in-memory stream has no packets, and ends with the invocation.
    setNoDelay() {}, setKeepAlive() {}, ref() {}, unref() {},
  };
}

/** The client side of `node:net`. */
function createNetModule() {
  class Socket extends builtin("stream").Duplex {
    connecting = false;
    #stream;
    #onread;

    constructor({ onread } = {}) {
      super({ allowHalfOpen: false });
      this.#onread = onread;
    }

    get readyState() {
      if (this.connecting) return "opening";
      return this.#stream && this.writable ? "open" : "closed";
    }

    /** Takes `options` or `port, host`, and then a listener. */
    connect(...given) {
      if (typeof given.at(-1) === "function") this.once("connect", given.pop());
      const host = typeof given[0] === "object" ? given[0].host : given[1];
      this.connecting = true;
      openDatabaseStream(host ?? "localhost").then((stream) => {
        if (this.destroyed) return stream.end();
        this.#stream = stream;
        this.connecting = false;
        this.emit("connect");
        this.emit("ready");
        this.read(0);
      }).catch((error) => this.destroy(error));
      return this;
    }

    _read() {
      if (!this.#stream) return void this.once("connect", () => this._read());
      this.#stream.read().then((bytes) => this.#deliver(bytes)).catch((error) => this.destroy(error));
    }

    #deliver(bytes) {
      if (this.destroyed) return;
      if (bytes === null || !this.#onread) return void this.push(bytes);
      const { buffer, callback } = this.#onread;
      for (let offset = 0; offset < bytes.length;) {
        const target = typeof buffer === "function" ? buffer() : buffer;
        const part = bytes.subarray(offset, offset + target.length);
        target.set(part);
        offset += part.length;
        if (callback.call(this, part.length, target) === false) this.pause();
      }
      if (this.isPaused()) this.once("resume", () => this._read());
      else this._read();
    }

    _write(bytes, encoding, done) {
      if (!this.#stream) return void this.once("connect", () => this._write(bytes, encoding, done));
      this.#stream.write(bytes);
      done();
    }

    _final(done) {
      if (this.connecting) return void this.once("connect", () => this._final(done));
      this.#stream?.end();
      done();
    }

    _destroy(error, done) {
      this.connecting = false;
      this.#stream?.end();
      done(error);
    }

    setNoDelay() { return this; }
    setKeepAlive() { return this; }
    ref() { return this; }
    unref() { return this; }
  }

  const connect = (...given) => new Socket(typeof given[0] === "object" ? given[0] : {}).connect(...given);
  return { Socket, connect, createConnection: connect };
}
