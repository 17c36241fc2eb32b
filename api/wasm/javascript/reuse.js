// Invocations of an instance that is reused (`src/reuse.rs`). The engine dispatches only one
// `fetch` event per instance, so these arrive through the `invoke` export. Bodies are
// streamed by `fetch`, to and from a URL that the host intercepts.
//
// This file comes first, because it needs the engine's own functions, which later files wrap.

const INVOCATION_HOST = "invocation.invalid";
const INVOCATION_ORIGIN = `http://${INVOCATION_HOST}`;
/** Bodies up to this size are sent with `respond`, which is much faster than `fetch`. The bindings
 * never free their copy of its arguments. */
const WHOLE_BODY_BYTES_MAX = 16 << 10;

const { fetch: nativeFetch, Request: NativeRequest, setTimeout: nativeSetTimeout, clearTimeout: nativeClearTimeout } = globalThis;

const LOCATION_MEMBERS = ["hash", "host", "hostname", "href", "origin", "pathname", "port", "protocol", "search", "toString"];

/** The URL of the current request, in a reused instance only. */
let invocationUrl;
/** Timer IDs are consecutive. All timers before this one have been cleared. */
let firstTimerId = 1;

/** Replaces a method or getter in reused instances. The engine takes its location from the `fetch`
 * event, and dereferences a null pointer without one. */
function replaceLocationUser(object, name, replacement) {
  const descriptor = Object.getOwnPropertyDescriptor(object, name);
  const kind = descriptor.get ? "get" : "value";
  const original = descriptor[kind];
  descriptor[kind] = function (...given) {
    return Reflect.apply(invocationUrl ? replacement : original, this, given);
  };
  Object.defineProperty(object, name, descriptor);
}

for (const name of LOCATION_MEMBERS) {
  replaceLocationUser(Object.getPrototypeOf(location), name, () => new URL(invocationUrl)[name === "toString" ? "href" : name]);
}
replaceLocationUser(Response, "redirect", (url, status = 302) => {
  if (![301, 302, 303, 307, 308].includes(Number(status))) {
    throw new RangeError(`invalid redirect status ${status}: expected 301, 302, 303, 307 or 308`);
  }
  const { href } = new URL(url, invocationUrl);
  // A relative URL stays relative, as without reuse: the browser resolves it against the public URL.
  const isAbsolute = /^[a-z][a-z\d+.-]*:/i.test(url);
  return new Response(null, { status, headers: { location: isAbsolute ? href : String(url) } });
});

/** Keeps the function's own requests from the intercepted URL. A caller-supplied URL or a redirect
 * could otherwise turn a request, including its secret headers, into the response. */
function refuseInvocationHost(url) {
  if (invocationUrl && url.hostname === INVOCATION_HOST) throw new TypeError(`cannot fetch ${url.href}: the host is reserved`);
}

/** Resolves once the whole body has been written. */
async function sendResponse(response) {
  const { status, headers } = response;
  let { body } = response;
  if (body === null) return respond(status, [...headers], new Uint8Array(0));
  const length = Number(headers.get("content-length") ?? Infinity);
  if (length <= WHOLE_BODY_BYTES_MAX) {
    body = new Uint8Array(await response.arrayBuffer());
    if (body.length === length) return respond(status, [...headers], body);
  }
  await nativeFetch(`${INVOCATION_ORIGIN}/${status}`, { method: "POST", headers, body });
}

/** Cancels all timers, including those of `AbortSignal.timeout`, and waits for one more. During
 * that wait the host sees whether the event loop has any other task. */
function cancelTimers() {
  return new Promise((resolve) => {
    const lastId = nativeSetTimeout(resolve, 0);
    for (; firstTimerId < lastId; firstTimerId += 1) nativeClearTimeout(firstTimerId);
  });
}

/** Handles one request. See `world.wit`. */
export async function invoke(method, url, headers) {
  const background = [];
  const report = (error) => console.error("Uncaught", error);
  fetchEvent = { waitUntil: (promise) => void background.push(Promise.resolve(promise).catch(report)) };
  invocationUrl = url;
  refreshVariables();
  const hasBody = method !== "GET" && method !== "HEAD";
  const body = hasBody ? (await nativeFetch(`${INVOCATION_ORIGIN}/request`)).body : undefined;
  await sendResponse(await answer(new NativeRequest(url, { method, headers, body })));
  while (background.length > 0) await background.pop();
  await cancelTimers();
  return !hasThrown && background.length === 0;
}
