// Members that the engine's interfaces of the web lack, and those that it has wrong. `messages.js`
// has the interfaces that it lacks as a whole.

/** Adds members to a class or an object, which then look like those of the engine. */
function addMembers(target, members) {
  for (const [name, member] of Object.entries(Object.getOwnPropertyDescriptors(members))) {
    if (!Object.hasOwn(target, name)) Object.defineProperty(target, name, { ...member, enumerable: false });
  }
}

/** Packages compare `Object.prototype.toString.call(value)` with these names. */
function nameInterfaces() {
  for (const name of ["AbortController", "AbortSignal", "Event", "EventTarget", "FormData", "Headers"]) {
    const { prototype } = globalThis[name];
    if (prototype[Symbol.toStringTag] !== name) {
      Object.defineProperty(prototype, Symbol.toStringTag, { value: name, configurable: true });
    }
  }
}

/** A signal that ends with the first of `signals`; those of the engine tell no listener. */
function anySignal(signals) {
  const controller = new AbortController();
  for (const signal of signals) {
    if (signal.aborted) controller.abort(signal.reason);
    else signal.addEventListener("abort", () => controller.abort(signal.reason), { once: true });
  }
  return controller.signal;
}

function abortedSignal(reason = new DOMException("This operation was aborted", "AbortError")) {
  const controller = new AbortController();
  controller.abort(reason);
  return controller.signal;
}

/** Where the engine only prints the reason. */
function throwIfAborted() {
  if (this.aborted) throw this.reason;
}

/** Settings of a request that the engine forgets, and their defaults. */
const REQUEST_SETTINGS = {
  cache: "default", credentials: "same-origin", destination: "", duplex: "half", integrity: "", keepalive: false,
  mode: "cors", redirect: "follow", referrer: "about:client", referrerPolicy: "",
};
const requestSettings = new WeakMap();

function keepRequestSettings() {
  for (const [name, usual] of Object.entries(REQUEST_SETTINGS)) {
    const get = function () {
      return requestSettings.get(this)?.[name] ?? usual;
    };
    Object.defineProperty(Request.prototype, name, { get, configurable: true, enumerable: true });
  }
  const construct = (target, given, asked) => {
    const [from, init] = given;
    const request = Reflect.construct(target, from instanceof Request ? [from, inheritBody(from, init)] : given, asked);
    const before = from instanceof Request ? requestSettings.get(from) : undefined;
    if (before || init) requestSettings.set(request, { ...before, ...init });
    return request;
  };
  globalThis.Request = new Proxy(Request, { construct });
  Request.prototype.constructor = Request;
}

/** The type of a blob is that of the body it was. */
function typeBlobs(prototype) {
  const { blob } = prototype;
  prototype.blob = async function () {
    const type = this.headers.get("content-type") ?? "";
    const found = await blob.call(this);
    return found.type || !type ? found : found.slice(0, found.size, type);
  };
}

/** A stream of what an iterable yields. */
function streamOf(iterable) {
  const parts = iterable[Symbol.asyncIterator]?.() ?? iterable[Symbol.iterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await parts.next();
      if (done) controller.close();
      else controller.enqueue(await value);
    },
    cancel: async (reason) => void (await parts.return?.(reason)),
  }, { highWaterMark: 0 });
}

/** The classes of streams that have no name of their own. */
function nameStreamClasses() {
  const start = (name) => ({ start: (controller) => void (globalThis[name] ??= controller.constructor) });
  const stream = new WritableStream(start("WritableStreamDefaultController"));
  globalThis.WritableStreamDefaultWriter ??= stream.getWriter().constructor;
  new TransformStream(start("TransformStreamDefaultController"));
}

/** The error of the standard where the engine throws another. */
function nameCharacterErrors(name) {
  const convert = globalThis[name];
  globalThis[name] = (text) => {
    try {
      return convert(text);
    } catch (error) {
      throw new DOMException(error.message, "InvalidCharacterError");
    }
  };
}

const entries = [];
class PerformanceEntry {
  constructor(entryType, name, startTime, duration, detail = null) {
    Object.assign(this, { entryType, name, startTime, duration, detail });
  }
  toJSON() {
    return { ...this };
  }
}

function note(entry) {
  entries.push(entry);
  return entry;
}

function clearEntries(type, name) {
  const left = entries.filter((entry) => entry.entryType !== type || (name !== undefined && entry.name !== name));
  entries.splice(0, entries.length, ...left);
}

const timing = {
  mark: (name, { startTime = performance.now(), detail } = {}) =>
    note(new PerformanceEntry("mark", String(name), startTime, 0, detail)),
  measure(name, from = {}, to = undefined) {
    const options = typeof from === "object" ? from : { start: from, end: to };
    const timeOf = (mark, usual) => {
      if (typeof mark === "number") return mark;
      if (mark === undefined) return usual;
      const found = entries.findLast((entry) => entry.entryType === "mark" && entry.name === mark);
      if (!found) throw new DOMException(`the mark ${mark} is not there`, "SyntaxError");
      return found.startTime;
    };
    const isFromEnd = options.start === undefined && options.end !== undefined && options.duration !== undefined;
    const start = isFromEnd ? timeOf(options.end) - options.duration : timeOf(options.start, 0);
    const end = options.duration === undefined ? timeOf(options.end, performance.now()) : start + options.duration;
    return note(new PerformanceEntry("measure", String(name), start, end - start, options.detail));
  },
  clearMarks: (name) => clearEntries("mark", name),
  clearMeasures: (name) => clearEntries("measure", name),
  getEntries: () => [...entries],
  getEntriesByName: (name, type) => entries.filter((entry) => entry.name === name && (!type || entry.entryType === type)),
  getEntriesByType: (type) => entries.filter((entry) => entry.entryType === type),
  toJSON: () => ({ timeOrigin: performance.timeOrigin }),
};

const bodies = {
  async bytes() {
    return new Uint8Array(await this.arrayBuffer());
  },
};

nameInterfaces();
keepRequestSettings();
nameStreamClasses();
for (const name of ["atob", "btoa"]) nameCharacterErrors(name);
for (const { prototype } of [Request, Response]) {
  addMembers(prototype, bodies);
  typeBlobs(prototype);
}
Object.assign(AbortSignal, { abort: abortedSignal, any: anySignal });
AbortSignal.prototype.throwIfAborted = throwIfAborted;
addMembers(ReadableStream, { from: streamOf });
addMembers(URL, { parse: (url, base) => (URL.canParse(url, base) ? new URL(url, base) : null) });
addMembers(Response, {
  error() {
    const values = { ok: { value: false }, status: { value: 0 }, type: { value: "error" } };
    return Object.defineProperties(new Response(null), values);
  },
});
addMembers(performance, timing);
Object.assign(globalThis, { PerformanceEntry, PerformanceMark: PerformanceEntry, PerformanceMeasure: PerformanceEntry });
globalThis.reportError ??= (error) => console.error("Uncaught", error);
