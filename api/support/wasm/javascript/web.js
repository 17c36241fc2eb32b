// What the JavaScript engine lacks or does wrong of the interfaces of the web. It runs once, when the
// engine is built.

/** supabase-js and others look for it as soon as they are loaded, and need it only for channels. */
class NoWebSocket {
  static CONNECTING = 0;
  static OPEN = 1;
  static CLOSING = 2;
  static CLOSED = 3;
  constructor() {
    throw new Error("functions have no WebSockets: use fetch, or subscribe in the app");
  }
}

function decoderStream(label, options) {
  const decoder = new TextDecoder(label, options);
  const send = (text, to) => text && to.enqueue(text);
  return new TransformStream({
    transform: (bytes, to) => void send(decoder.decode(bytes, { stream: true }), to),
    flush: (to) => void send(decoder.decode(), to),
  });
}

function encoderStream() {
  const encoder = new TextEncoder();
  return new TransformStream({ transform: (text, to) => to.enqueue(encoder.encode(text)) });
}

function canParse(url, base) {
  try {
    return Boolean(new URL(url, base));
  } catch {
    return false;
  }
}

/** Frames of an error that are printed. */
const FRAMES_MAX = 10;

/** An error as Deno prints it, without the frames of the engine. */
function described(error) {
  const own = String(error.stack ?? "").split("\n").filter((frame) => frame && !frame.includes("@engine.js"));
  const frames = own.slice(0, FRAMES_MAX);
  const lines = frames.map((frame) => {
    const [, name, place] = /^(?:async\*)?([^@]*)@(.*)$/.exec(frame) ?? [, "", frame];
    return `    at ${name || "<anonymous>"} (${place})`;
  });
  const cause = error.cause instanceof Error ? [`Caused by ${described(error.cause)}`] : [];
  return [`${error.name}: ${error.message}`, ...lines, ...cause].join("\n");
}

/** What `console.log("%s has %d", ...)` prints. */
function formatted([template, ...rest]) {
  if (typeof template !== "string" || !template.includes("%")) return [template, ...rest];
  const text = template.replace(/%[%cdfijoOs]/g, (mark) => {
    if (mark === "%%") return "%";
    if (rest.length === 0) return mark;
    const value = rest.shift();
    if (mark === "%c") return "";
    if (mark === "%d" || mark === "%i") return String(mark === "%i" ? parseInt(value) : Number(value));
    if (mark === "%f") return String(parseFloat(value));
    if (value instanceof Error) return described(value);
    return mark !== "%s" || (typeof value === "object" && value) ? JSON.stringify(value) : String(value);
  });
  return [text, ...rest];
}

function describeArguments() {
  for (const name of ["debug", "error", "info", "log", "trace", "warn"]) {
    const print = console[name].bind(console);
    console[name] = (...given) => {
      print(...formatted(given).map((one) => (one instanceof Error ? described(one) : one)));
    };
  }
}

/** A timer as Node.js has it: packages call `unref` on it. It also stands for its number. */
class Timer {
  constructor(id) {
    this.id = id;
  }
  ref() {
    return this;
  }
  unref() {
    return this;
  }
  hasRef() {
    return true;
  }
  [Symbol.toPrimitive]() {
    return this.id;
  }
}

/** An exception in a timer would end the call without an answer. */
function guardTimers() {
  for (const [name, end] of [["setInterval", "clearInterval"], ["setTimeout", "clearTimeout"]]) {
    const [set, clear] = [globalThis[name], globalThis[end]];
    globalThis[name] = (call, ...rest) => {
      if (typeof call !== "function") return new Timer(set(call, ...rest));
      const guarded = (...given) => {
        try {
          return call(...given);
        } catch (error) {
          console.error("Uncaught", error);
        }
      };
      return new Timer(set(bindContext(guarded), ...rest));
    };
    globalThis[end] = (timer) => clear(timer instanceof Timer ? timer.id : timer);
  }
}

/** `for await (const part of stream)` */
async function* values({ preventCancel = false } = {}) {
  const reader = this.getReader();
  let isOpen = true;
  try {
    for (;;) {
      const { done, value } = await reader.read().catch((error) => {
        isOpen = false;
        throw error;
      });
      isOpen = !done;
      if (done) return;
      yield value;
    }
  } finally {
    if (isOpen && !preventCancel) await reader.cancel();
    reader.releaseLock();
  }
}

/** A copy of a response, which then shares the body's stream with it. */
function clone() {
  if (this.bodyUsed) throw new TypeError("the body of the response was read before");
  const [own, other] = this.body ? this.body.tee() : [null, null];
  const rest = new Response(own, this);
  for (const name of ["arrayBuffer", "blob", "formData", "json", "text"]) {
    Object.defineProperty(this, name, { value: () => rest[name](), configurable: true });
  }
  for (const name of ["body", "bodyUsed"]) {
    Object.defineProperty(this, name, { get: () => rest[name], configurable: true });
  }
  return new Response(other, this);
}

/** Sending a body takes the memory of its parts: a part that is used again would be empty. */
function copyParts(prototype) {
  const { enqueue } = prototype;
  prototype.enqueue = function (part) {
    return enqueue.call(this, part instanceof Uint8Array ? part.slice() : part);
  };
}

/** The engine traps if a received body is piped through a `TransformStream` without a transformer:
 * it takes a shortcut that needs the destination to be on the network already. */
function supplyTransformers() {
  const construct = (target, [transformer, ...strategies], newTarget) =>
    Reflect.construct(target, [transformer ?? {}, ...strategies], newTarget);
  globalThis.TransformStream = new Proxy(TransformStream, { construct });
  TransformStream.prototype.constructor = TransformStream;
}

/** Adds the body of `input` to `init`, if `input` is a request whose body is to be inherited. The
 * engine would pass it on by the same shortcut. */
function inheritBody(input, init) {
  if (!(input instanceof Request) || init?.body != null || input.bodyUsed || !input.body) return init;
  const body = input.body.pipeThrough(new TransformStream());
  return { ...init, method: init?.method, headers: init?.headers, body };
}

/** Redirects that a request follows. */
const REDIRECTS_MAX = 20;
/** Headers for one server only. */
const OF_ORIGIN = ["apikey", "authorization", "cookie", "proxy-authorization"];
/** The node's own API, where nobody else may lead a function. */
const INSIDE = "aerodb.internal";

/** The request that follows a redirect, as the standard of `fetch` has it. */
function redirected(from, to, { method, body, headers, ...init }, status) {
  if (!/^https?:$/.test(to.protocol)) throw new TypeError(`a redirect to ${to.protocol} is not followed`);
  if (to.hostname === INSIDE && from.hostname !== INSIDE) {
    throw new TypeError("a redirect to the node's own API is not followed");
  }
  const next = { ...init, method, body, headers: new Headers(headers) };
  const asksAgain = status === 303 ? !/^(GET|HEAD)$/.test(method) : status < 303 && method === "POST";
  if (asksAgain) {
    next.method = "GET";
    next.body = undefined;
    for (const name of ["encoding", "language", "length", "type"]) next.headers.delete(`content-${name}`);
  } else if (body instanceof ReadableStream) {
    throw new TypeError("a stream cannot be sent a second time, as a redirect asks");
  }
  // A link may lead to a file of the cluster, but another server must not cause a write there.
  const ownOrigin = URL.parse(Deno.env.get("SUPABASE_URL"))?.origin;
  if (to.origin === ownOrigin && from.origin !== ownOrigin && !/^(GET|HEAD)$/.test(next.method)) {
    throw new TypeError("a redirect to the node's own API is not followed");
  }
  if (from.origin !== to.origin) OF_ORIGIN.forEach((name) => next.headers.delete(name));
  return next;
}

/** The engine's `fetch` gives back a redirect. The host checks the address of every request. */
function followRedirects(send) {
  return async (input, init) => {
    // Spreading a request yields none of its members.
    if (init instanceof Request) [input, init] = [new Request(input, init), undefined];
    const asked = input instanceof Request ? input : undefined;
    if (init?.integrity ?? asked?.integrity) {
      throw new TypeError("the integrity option of fetch is not supported: compare a digest of the body instead");
    }
    const mode = init?.redirect ?? asked?.redirect ?? "follow";
    let url = new URL(asked ? asked.url : input);
    let { body } = init ?? {};
    // Sending takes the memory of bytes.
    if (ArrayBuffer.isView(body)) body = new Uint8Array(body.buffer, body.byteOffset, body.byteLength).slice();
    else if (body instanceof ArrayBuffer) body = new Uint8Array(body.slice(0));
    let answer = await send(input, inheritBody(input, { ...init, redirect: "manual" }));
    let next;
    for (let followed = 0; [301, 302, 303, 307, 308].includes(answer.status); followed += 1) {
      const location = answer.headers.get("location");
      if (mode === "manual" || location === null) return answer;
      if (mode === "error") throw new TypeError(`${url.href} answered with a redirect`);
      if (followed === REDIRECTS_MAX) throw new TypeError(`more than ${REDIRECTS_MAX} redirects from ${url.href}`);
      next ??= {
        ...init, redirect: "manual", body: body ?? asked?.body ?? undefined,
        method: (init?.method ?? asked?.method ?? "GET").toUpperCase(),
        headers: init?.headers ?? asked?.headers,
      };
      const to = new URL(location, url);
      next = redirected(url, to, next, answer.status);
      answer.body?.cancel().catch(() => {});
      url = to;
      const again = next.body instanceof Uint8Array ? next.body.slice() : next.body;
      answer = await send(url.href, { ...next, body: again });
      Object.defineProperties(answer, {
        redirected: { value: true, configurable: true },
        url: { value: url.href, configurable: true },
      });
    }
    return answer;
  };
}

function find(bytes, wanted, from) {
  for (let at = bytes.indexOf(wanted[0], from); at >= 0; at = bytes.indexOf(wanted[0], at + 1)) {
    if (wanted.every((byte, index) => bytes[at + index] === byte)) return at;
  }
  throw new TypeError("the form is cut short");
}

function parsedForm(bytes, boundary) {
  const [form, decoder, encoder] = [new FormData(), new TextDecoder(), new TextEncoder()];
  const [mark, blank] = [encoder.encode(`\r\n--${boundary}`), encoder.encode("\r\n\r\n")];
  // The first boundary needs no line before it.
  let at = find(bytes, mark.subarray(2), 0) + mark.length - 2;
  while (bytes[at] !== 0x2d) {
    const [head, end] = [find(bytes, blank, at), find(bytes, mark, find(bytes, blank, at) + blank.length)];
    const headers = decoder.decode(bytes.subarray(at, head));
    const value = bytes.slice(head + blank.length, end);
    const name = /;\s*name="([^"]*)"/i.exec(headers)?.[1] ?? "";
    const file = /;\s*filename="([^"]*)"/i.exec(headers)?.[1];
    const type = /^content-type:\s*(\S.*?)\s*$/im.exec(headers)?.[1] ?? "";
    form.append(name, file === undefined ? decoder.decode(value) : new File([value], file, { type }));
    at = end + mark.length;
  }
  return form;
}

/** The engine garbles files in forms. */
function readForms(prototype) {
  const { formData } = prototype;
  prototype.formData = async function () {
    const type = this.headers.get("content-type") ?? "";
    const boundary = /^multipart\/form-data;.*boundary="?([^";]+)/i.exec(type)?.[1];
    return boundary ? parsedForm(new Uint8Array(await this.arrayBuffer()), boundary) : formData.call(this);
  };
}

globalThis.navigator ??= { userAgent: "AeroDB", language: "en", languages: ["en"], onLine: true };
globalThis.WebSocket ??= NoWebSocket;
globalThis.TextDecoderStream ??= decoderStream;
globalThis.TextEncoderStream ??= encoderStream;
URL.canParse ??= canParse;
ReadableStream.prototype.values ??= values;
ReadableStream.prototype[Symbol.asyncIterator] ??= ReadableStream.prototype.values;
Response.prototype.clone ??= clone;
describeArguments();
guardTimers();
supplyTransformers();
globalThis.fetch = followRedirects(globalThis.fetch);
readForms(Request.prototype);
readForms(Response.prototype);
new ReadableStream({ start: (controller) => copyParts(Object.getPrototypeOf(controller)) });
new TransformStream({ start: (controller) => copyParts(Object.getPrototypeOf(controller)) });
