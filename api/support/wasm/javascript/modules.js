// The modules of Node.js that packages import. `aerodb function deploy` has bundles take them from
// `process.getBuiltinModule`. Most are packages from npm, which this file loads when the engine is
// built; modules that need servers, files or processes say so when they are used.

import { AsyncLocalStorage, AsyncResource } from "./context.js";
import { addNativeCodecs } from "./node/buffer-codecs.ts";
import { createHttpServerModule } from "./node/http-server.ts";

/** What packages make as soon as they are loaded, such as `new http.Agent()`. */
class Unused {}

/** A module that can be imported, with what there is of it: the rest fails when it is used. Bundles
 * copy its own members, and keep its prototype. */
function missing(name, advice, real = {}) {
  const others = new Proxy({}, {
    get(target, member) {
      if (member in target) return target[member];
      // Bundles ask whether it is a module, and `await` whether it is a promise.
      if (typeof member !== "string" || ["then", "default", "__esModule"].includes(member)) return undefined;
      if (/^[A-Z]/.test(member)) return Unused;
      return () => {
        throw new Error(`functions have no node:${name} (${member}): ${advice}`);
      };
    },
  });
  return Object.assign(Object.create(others), real);
}

/** Streams of Node.js and of the web, made of each other. The package leaves that out. */
function joinStreams(stream) {
  const { Readable } = stream;
  Readable.fromWeb = (source, options) => Readable.from(source.values(), { objectMode: false, ...options });
  Readable.toWeb = (source, { strategy = { highWaterMark: 0 } } = {}) => {
    const parts = source[Symbol.asyncIterator]();
    return new ReadableStream({
      async pull(controller) {
        const { done, value } = await parts.next();
        if (done) controller.close();
        else controller.enqueue(ArrayBuffer.isView(value) ? new Uint8Array(value) : value);
      },
      cancel: (reason) => void source.destroy(reason),
    }, strategy);
  };
  return stream;
}

/** What newer versions of Node.js have of events. */
const newerEvents = {
  captureRejectionSymbol: Symbol.for("nodejs.rejection"), errorMonitor: Symbol("events.errorMonitor"),
  getEventListeners: (emitter, name) => emitter.listeners?.(name) ?? [], setMaxListeners() {},
};

const STATUS_CODES = {
  200: "OK", 201: "Created", 202: "Accepted", 204: "No Content", 206: "Partial Content", 301: "Moved Permanently", 302: "Found",
  303: "See Other", 304: "Not Modified", 307: "Temporary Redirect", 308: "Permanent Redirect", 400: "Bad Request",
  401: "Unauthorized", 402: "Payment Required", 403: "Forbidden", 404: "Not Found", 405: "Method Not Allowed",
  406: "Not Acceptable", 408: "Request Timeout", 409: "Conflict", 410: "Gone", 412: "Precondition Failed",
  413: "Payload Too Large", 415: "Unsupported Media Type", 416: "Range Not Satisfiable", 422: "Unprocessable Entity",
  425: "Too Early", 428: "Precondition Required", 429: "Too Many Requests", 431: "Request Header Fields Too Large",
  500: "Internal Server Error", 501: "Not Implemented", 502: "Bad Gateway", 503: "Service Unavailable", 504: "Gateway Timeout",
};

/** Measures of a process, which nobody takes here. */
class PerformanceObserver {
  static supportedEntryTypes = [];
  observe() {}
  disconnect() {}
}

/** Waits for a promise as Node.js does with a `signal` option. `start` begins the operation, and
 * returns a function that cancels it. */
const waitUnlessAborted = (signal, start) => new Promise((resolve, reject) => {
  const fail = () => {
    const error = new Error("The operation was aborted", { cause: signal.reason });
    reject(Object.assign(error, { name: "AbortError", code: "ABORT_ERR" }));
  };
  if (signal?.aborted) return fail();
  const abort = () => {
    cancel();
    fail();
  };
  const settleWith = (settle) => (value) => {
    signal?.removeEventListener("abort", abort);
    cancel();
    settle(value);
  };
  const cancel = start(settleWith(resolve), settleWith(reject));
  signal?.addEventListener("abort", abort, { once: true });
});

const later = (ms, value, { signal } = {}) => waitUnlessAborted(signal, (resolve) => {
  const timer = setTimeout(resolve, ms, value);
  return () => clearTimeout(timer);
});

/** `events.once` with the `signal` option, which the package lacks. */
const waitForEvent = (emitter, name, { signal } = {}) => waitUnlessAborted(signal, (resolve, reject) => {
  const listener = (...given) => resolve(given);
  if (typeof emitter.on !== "function") {
    emitter.addEventListener(name, listener);
    return () => emitter.removeEventListener(name, listener);
  }
  emitter.on(name, listener);
  if (name !== "error") emitter.on("error", reject);
  return () => {
    emitter.removeListener(name, listener);
    emitter.removeListener("error", reject);
  };
});

/** Makes the functions of a package throw for options that they would ignore. */
function rejectOptions(module, functions, position, options) {
  const guard = (name) => (...given) => {
    const option = options.find((one) => given[position]?.[one]);
    if (option) throw new TypeError(`the ${option} option of ${name} is not supported`);
    return module[name](...given);
  };
  return { ...module, ...Object.fromEntries(functions.map((name) => [name, guard(name)])) };
}

const ZLIB_FUNCTIONS = ["deflate", "deflateRaw", "gunzip", "gzip", "inflate", "inflateRaw", "unzip"];

/** Adds `maxOutputLength`. It is checked afterwards; the function's memory limit bounds the
 * work. */
function limitZlibOutput(zlib) {
  const checkLength = (output, options) => {
    if (!(output.length > options?.maxOutputLength)) return null;
    const error = new RangeError(`Cannot create a Buffer larger than ${options.maxOutputLength} bytes`);
    return Object.assign(error, { code: "ERR_BUFFER_TOO_LARGE" });
  };
  // The package takes no other bytes.
  const toBuffer = (data) => (typeof data === "string" ? data : Object.setPrototypeOf(viewBytes(data), Buffer.prototype));
  const limited = { ...zlib };
  for (const name of ZLIB_FUNCTIONS) {
    limited[`${name}Sync`] = (data, options) => {
      const output = zlib[`${name}Sync`](toBuffer(data), options);
      const error = checkLength(output, options);
      if (error) throw error;
      return output;
    };
    limited[name] = (data, options, callback) => {
      if (typeof options === "function") return zlib[name](toBuffer(data), options);
      return zlib[name](toBuffer(data), options, (failure, output) => {
        const error = failure ?? checkLength(output, options);
        return error ? callback(error) : callback(null, output);
      });
    };
  }
  return rejectOptions(limited, ZLIB_FUNCTIONS.flatMap((name) => [name, `${name}Sync`]), 1, ["dictionary", "info"]);
}

const NO_SOCKETS = "use fetch";
const NO_FILES = "keep files in storage, and put what the function needs into its source";

const MODULES = {
  assert: () => require("assert"),
  async_hooks: () => ({ AsyncLocalStorage, AsyncResource }),
  buffer: () => {
    const { Blob, File, atob, btoa } = globalThis;
    const made = require("buffer");
    return { ...made, constants: { MAX_LENGTH: made.kMaxLength, MAX_STRING_LENGTH: 2 ** 29 }, Blob, Buffer: addNativeCodecs(made.Buffer), File, atob, btoa };
  },
  child_process: () => missing("child_process", "there are no other processes"),
  console: () => console,
  constants: () => ({}),
  crypto: () => missing("crypto", "crypto.subtle signs and verifies", ofCrypto()),
  diagnostics_channel: () => {
    const channel = () => ({ hasSubscribers: false, publish() {}, subscribe() {}, unsubscribe() {} });
    const direct = (call, _context, self, ...given) => call.apply(self, given);
    const tracingChannel = () => ({
      hasSubscribers: false, subscribe() {}, unsubscribe() {}, traceSync: direct, tracePromise: direct,
      traceCallback: (call, _position, _context, self, ...given) => call.apply(self, given),
    });
    return { channel, hasSubscribers: () => false, subscribe() {}, tracingChannel, unsubscribe() {} };
  },
  events: () => Object.assign(require("events"), newerEvents, { once: waitForEvent }),
  fs: () => {
    const promises = missing("fs/promises", NO_FILES);
    return missing("fs", NO_FILES, { constants: {}, existsSync: () => false, promises });
  },
  http: () => {
    const METHODS = ["DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT"];
    const server = createHttpServerModule({ stream: builtin("stream"), Emitter: builtin("events"), reasons: STATUS_CODES });
    return missing("http", NO_SOCKETS, { METHODS, STATUS_CODES, ...createHttpClient("http:"), ...server });
  },
  https: () => missing("https", NO_SOCKETS, createHttpClient("https:")),
  module: () => ({ builtinModules: Object.keys(MODULES), createRequire: () => process.getBuiltinModule }),
  net: () => missing("net", ONLY_DATABASE, createNetModule()),
  os: () => ({
    EOL: "\n", constants: { errno: {}, signals: {} }, arch: () => "wasm32", cpus: () => [], endianness: () => "LE", freemem: () => 0, homedir: () => "/",
    hostname: () => "function", networkInterfaces: () => ({}), platform: () => "linux", release: () => "",
    tmpdir: () => "/tmp", totalmem: () => 0, type: () => "Linux", uptime: () => process.uptime(),
    loadavg: () => [0, 0, 0], machine: () => "wasm32", version: () => "",
    userInfo: () => ({ gid: 0, homedir: "/", shell: null, uid: 0, username: "function" }),
  }),
  path: () => require("path-browserify"),
  perf_hooks: () => ({ PerformanceObserver, performance }),
  process: () => process,
  punycode: () => require("punycode"),
  querystring: () =>
    rejectOptions(require("querystring-es3"), ["decode", "encode", "parse", "stringify"], 3, ["decodeURIComponent", "encodeURIComponent"]),
  stream: () => joinStreams(require("readable-stream").Stream),
  string_decoder: () => require("string_decoder"),
  timers: () => ({ clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout }),
  tls: () => missing("tls", ONLY_DATABASE),
  tty: () => ({ isatty: () => false }),
  url: () => ({
    ...require("url"), URL, URLSearchParams,
    fileURLToPath: (url) => decodeURIComponent(new URL(url).pathname),
    domainToASCII: (domain) => URL.parse(`http://${domain}`)?.hostname ?? "",
    domainToUnicode: (domain) => require("punycode").toUnicode(domain),
    pathToFileURL: (path) => new URL(path, "file:///"),
  }),
  util: () => {
    const isDeepStrictEqual = (one, other) => {
      try {
        builtin("assert").deepStrictEqual(one, other);
        return true;
      } catch {
        return false;
      }
    };
    const stripVTControlCharacters = (text) => text.replace(/\x1b\[[\d;]*[A-Za-z]/g, "");
    // `promisify(setTimeout)` is a usual way to wait.
    setTimeout[require("util").promisify.custom] = later;
    return {
      ...require("util"), TextDecoder, TextEncoder, isDeepStrictEqual, stripVTControlCharacters,
      styleText: (_, text) => text, toUSVString: (text) => String(text).toWellFormed(),
    };
  },
  zlib: () => limitZlibOutput(require("browserify-zlib")),
  "assert/strict": () => builtin("assert").strict,
  "fs/promises": () => builtin("fs").promises,
  "path/posix": () => builtin("path"),
  "stream/promises": () => builtin("stream").promises,
  "stream/web": () => ({ ReadableStream, TransformStream, WritableStream, TextDecoderStream, TextEncoderStream }),
  "timers/promises": () => ({ setImmediate: (value, options) => later(0, value, options), setTimeout: later }),
  "util/types": () => builtin("util").types,
};

const loaded = new Map();

function builtin(name) {
  if (!loaded.has(name)) {
    const load = Object.hasOwn(MODULES, name) ? MODULES[name] : () => missing(name, "it is not there");
    loaded.set(name, load());
  }
  return loaded.get(name);
}

globalThis.Buffer = builtin("buffer").Buffer;
for (const name of Object.keys(MODULES)) builtin(name);
