// `process` and `Buffer` of Node.js: many packages look for them as soon as they are loaded.

/** A stream of a process: lines of text to print. */
const printing = (print) => ({
  isTTY: false,
  write: (data, ...rest) => {
    const encoding = rest.find((one) => typeof one === "string");
    const bytes = encoding && typeof data === "string" ? Buffer.from(data, encoding) : data;
    print((ArrayBuffer.isView(bytes) ? new TextDecoder().decode(bytes) : String(bytes)).replace(/\n$/, ""));
    const callback = rest.find((one) => typeof one === "function");
    if (callback) queueMicrotask(() => callback());
    return true;
  },
});

// Packages look for it as soon as they are loaded. `engine.js` adds the variables.
globalThis.process ??= { env: {} };
Object.assign(globalThis.process, {
  // Without the version and the name of Node.js: packages then use the interfaces of the web.
  argv: [], argv0: "function", arch: "wasm32", browser: true, config: {}, execArgv: [], execPath: "/function",
  exitCode: undefined, features: {}, pid: 1, platform: "linux", ppid: 0, release: {}, title: "function", version: "",
  versions: {},
  stdout: printing((line) => console.log(line)), stderr: printing((line) => console.error(line)),
  stdin: { isTTY: false },
  cpuUsage: (since) => ({ user: Math.round(performance.now() * 1000) - (since?.user ?? 0), system: 0 }),
  cwd: () => "/",
  emitWarning: (warning) => console.warn(String(warning)),
  exit: (code = 0) => {
    throw new Error(`process.exit(${code}): a function ends with its answer`);
  },
  getegid: () => 0, geteuid: () => 0, getgid: () => 0, getuid: () => 0, umask: () => 0,
  hrtime: Object.assign(
    (since = [0, 0]) => {
      const ns = BigInt(Math.round(performance.now() * 1e6)) - BigInt(since[0]) * 1_000_000_000n - BigInt(since[1]);
      return [Number(ns / 1_000_000_000n), Number(ns % 1_000_000_000n)];
    },
    { bigint: () => BigInt(Math.round(performance.now() * 1e6)) },
  ),
  memoryUsage: () => ({ rss: 0, heapTotal: 0, heapUsed: 0, external: 0, arrayBuffers: 0 }),
  nextTick: (call, ...given) => queueMicrotask(() => call(...given)),
  uptime: () => performance.now() / 1000,
  getBuiltinModule: (name) => builtin(String(name).replace(/^node:/, "")),
});
const LISTENING = ["addListener", "off", "on", "once", "prependListener", "removeAllListeners", "removeListener", "setMaxListeners"];
for (const name of LISTENING) process[name] = () => process;
Object.assign(process, { emit: () => false, listenerCount: () => 0, listeners: () => [] });
globalThis.global ??= globalThis;
globalThis.setImmediate ??= (call, ...given) => setTimeout(call, 0, ...given);
globalThis.clearImmediate ??= (timer) => clearTimeout(timer);
