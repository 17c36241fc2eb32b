// The namespace `Deno`, as far as functions have a use for it: variables, the handler, and what
// packages ask of the system they are on.

import { referenceTimer } from "./web/timers.ts";

const PERMITTED = ["env", "net"];

/** What a permission says that is granted for variables and requests only. */
const permission = ({ name }) => ({ state: PERMITTED.includes(name) ? "granted" : "denied", partial: false, onchange: null });

const DENO_ERRORS = ["AddrInUse", "AlreadyExists", "BadResource", "BrokenPipe", "ConnectionRefused", "ConnectionReset", "Http",
  "Interrupted", "InvalidData", "NotCapable", "NotFound", "NotSupported", "PermissionDenied", "TimedOut", "UnexpectedEof",
  "WouldBlock", "WriteZero"];
const denoErrors = Object.fromEntries(DENO_ERRORS.map((name) => [name, class extends Error {
  name = name;
}]));

/** Calls that functions have no use for, with advice. */
const REFUSED = {
  "functions have no files: import texts with { type: \"text\" }, and keep others in storage": ["copyFile", "create", "lstat", "lstatSync",
    "makeTempDir", "makeTempFile", "mkdir", "mkdirSync", "open", "openSync", "readDir", "readDirSync", "readFile", "readFileSync",
    "readTextFile", "readTextFileSync", "realPath", "remove", "removeSync", "rename", "stat", "statSync", "writeFile",
    "writeFileSync", "writeTextFile", "writeTextFileSync"],
  [ONLY_DATABASE]: ["connectTls", "listen", "listenTls", "resolveDns", "serveHttp", "startTls"],
  "functions have no WebSockets: use realtime channels": ["upgradeWebSocket"],
  "functions have schedules of their own: deploy with --schedule": ["cron"],
  "keep values in collections": ["openKv"],
  "there are no other processes": ["Command", "kill", "run"],
};

const refusedCalls = Object.fromEntries(Object.entries(REFUSED).flatMap(([advice, names]) => names.map((name) => [name, function () {
  const error = new denoErrors.NotSupported(`Deno.${name}: ${advice}`);
  // What files answer, they answer by promise, but for those that end in `Sync`.
  if (/Sync$|^[A-Z]|upgradeWebSocket|^listen/.test(name)) throw error;
  return Promise.reject(error);
}])));

/** Creates the namespace. */
function denoNamespace(env, serve) {
  const stream = (print) => ({
    isTerminal: () => false,
    write: async (bytes) => process[print].write(new TextDecoder().decode(bytes)) && bytes.length,
    writeSync: (bytes) => process[print].write(new TextDecoder().decode(bytes)) && bytes.length,
  });
  const asked = { query: async (about) => permission(about), querySync: permission };
  const revokeSync = () => {
    throw new denoErrors.NotSupported("Deno.permissions.revoke: restrict the function with allowed_hosts instead");
  };
  return {
    ...refusedCalls,
    connect: connectDenoSocket,
    env, serve, args: [], errors: denoErrors, mainModule: "file:///function.js", noColor: true, pid: 1, ppid: 0,
    build: { arch: "wasm32", env: "", os: "linux", standalone: false, target: "wasm32-wasip2", vendor: "unknown" },
    permissions: { ...asked, request: asked.query, requestSync: permission, revoke: async () => revokeSync(), revokeSync },
    stderr: stream("stderr"), stdout: stream("stdout"),
    version: { deno: "2.0.0", typescript: "5.6.2", v8: "" },
    addSignalListener() {}, removeSignalListener() {},
    refTimer: (id) => referenceTimer(id, true), unrefTimer: (id) => referenceTimer(id, false),
    cwd: () => "/", execPath: () => "/function", exit: (code) => process.exit(code), gid: () => 0, uid: () => 0,
    hostname: () => "function", inspect: (value, options) => builtin("util").inspect(value, options),
    loadavg: () => [0, 0, 0], memoryUsage: () => process.memoryUsage(), networkInterfaces: () => [], osRelease: () => "",
    osUptime: () => Math.floor(process.uptime()),
  };
}
