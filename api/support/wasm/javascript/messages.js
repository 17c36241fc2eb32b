// Events and channels between parts of a program, which the engine lacks. React and others look for
// them as soon as they are loaded.

/** An event with members of its own, as its options give them. */
const eventWith = (usual) => class extends Event {
  constructor(type, options = {}) {
    super(type, options);
    for (const [name, value] of Object.entries(usual)) {
      Object.defineProperty(this, name, { value: options[name] ?? value, enumerable: true });
    }
  }
};

const EVENTS = {
  CloseEvent: { code: 0, reason: "", wasClean: false },
  ErrorEvent: { message: "", filename: "", lineno: 0, colno: 0, error: undefined },
  MessageEvent: { data: null, lastEventId: "", origin: "", ports: [], source: null },
  ProgressEvent: { lengthComputable: false, loaded: 0, total: 0 },
  PromiseRejectionEvent: { promise: undefined, reason: undefined },
};
for (const [name, members] of Object.entries(EVENTS)) {
  if (globalThis[name]) continue;
  globalThis[name] = eventWith(members);
  Object.defineProperty(globalThis[name], "name", { value: name });
}

/** Sends a copy of `data` to `target`, after what runs now. */
function deliver(target, data) {
  const event = new MessageEvent("message", { data: structuredClone(data) });
  setTimeout(() => {
    if (target.isClosed) return;
    target.onmessage?.(event);
    target.dispatchEvent(event);
  }, 0);
}

class MessagePort extends EventTarget {
  onmessage = null;
  postMessage(data) {
    if (this.other) deliver(this.other, data);
  }
  start() {}
  close() {
    this.isClosed = true;
  }
  ref() {}
  unref() {}
}

class MessageChannel {
  constructor() {
    [this.port1, this.port2] = [new MessagePort(), new MessagePort()];
    for (const [port, other] of [[this.port1, this.port2], [this.port2, this.port1]]) {
      Object.defineProperty(port, "other", { value: other });
    }
  }
}

/** Reaches the channels of the same name in this call. */
class BroadcastChannel extends EventTarget {
  static #all = new Set();
  onmessage = null;
  constructor(name) {
    super();
    this.name = String(name);
    BroadcastChannel.#all.add(this);
  }
  postMessage(data) {
    for (const channel of BroadcastChannel.#all) {
      if (channel !== this && channel.name === this.name) deliver(channel, data);
    }
  }
  close() {
    this.isClosed = true;
    BroadcastChannel.#all.delete(this);
  }
}

for (const [name, found] of Object.entries({ BroadcastChannel, MessageChannel, MessagePort })) globalThis[name] ??= found;

// Loading it needs the host, which knows the Unicode properties in its regular expressions.
Object.defineProperty(globalThis, "URLPattern", {
  configurable: true,
  get: () => require("urlpattern-polyfill/urlpattern").URLPattern,
  set: (value) => void Object.defineProperty(globalThis, "URLPattern", { value, writable: true }),
});
