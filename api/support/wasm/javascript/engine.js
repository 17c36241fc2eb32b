// Runs functions that are plain JavaScript source. This file becomes a WebAssembly component with
// a JavaScript engine inside. Each invocation is a new instance. It either starts from a memory
// image in which `initialize` has loaded the source, or receives the source in a variable.
//
// The source is written for Deno, as Supabase's functions are: `Deno.serve(handler)`. `web.js`,
// `intl.js` and `modules.js` stand before this in the same file, and run once, when the engine is
// built.

import { getEnvironment } from "wasi:cli/environment@0.2.10";
import { finish, isRead, start } from "aerodb:functions/answer";

/** The variables that are ours: the source, its file name, and whether it is only to be parsed. */
const SOURCE = "AERODB_FUNCTION_SOURCE";
const FILE = "AERODB_FUNCTION_FILE";
const CHECK = "AERODB_FUNCTION_CHECK";

/** Where a function listens, and who calls: nobody can connect to it. */
const ADDRESS = { transport: "tcp", hostname: "", port: 0 };

const NO_HANDLER = "the function has no handler: call Deno.serve((request) => new Response(\"hello\"))";

let handler;
/** The event of the invocation. There is none while an image is built. */
let fetchEvent;
/** The compiled source, and the promise of its top-level code once that has started. */
let program, evaluation;
let environment;

const readEnvironment = () => (environment ??= new Map(getEnvironment()));
const copyVariables = () => [...readEnvironment()].filter(([name]) => ![SOURCE, FILE, CHECK].includes(name));

/** Abandons the image that is being built, if any: the host traps on every import then. */
function requireInvocation() {
  if (!fetchEvent) readEnvironment();
}

function setHandler(found) {
  const handles = typeof found === "function" ? found : found?.fetch ?? found?.handler;
  if (typeof handles !== "function") {
    throw new TypeError("Deno.serve takes a function: Deno.serve((request) => new Response(\"hello\"))");
  }
  handler = handles.bind(found);
}

/** Defines the globals. Variables are read on first use, so that an image never needs them. */
function install() {
  const serve = (...given) => {
    const last = given.findLast((one) => typeof one === "function") ?? given[0];
    setHandler(last);
    // Options for the listening socket do not apply, because the node passes in the request. An
    // object with `fetch` is an app, whose `onError` method has another meaning.
    const { onError, onListen } = given.find((one) => typeof one === "object" && !one?.fetch) ?? {};
    if (onError) {
      const unguarded = handler;
      handler = async (request, info) => {
        try {
          return await unguarded(request, info);
        } catch (error) {
          return onError(error);
        }
      };
    }
    onListen?.(ADDRESS);
    return { addr: ADDRESS, finished: Promise.resolve(), shutdown: async () => {}, ref() {}, unref() {} };
  };
  let denoVariables, processVariables;
  globalThis.Deno = denoNamespace(() => (denoVariables ??= new Map(copyVariables())), serve);
  globalThis.EdgeRuntime = {
    waitUntil(promise) {
      requireInvocation();
      fetchEvent.waitUntil(promise);
    },
  };
  // Packages from npm read variables here.
  Object.defineProperty(process, "env", {
    configurable: true,
    enumerable: true,
    get: () => (processVariables ??= Object.fromEntries(copyVariables())),
    set: (variables) => void (processVariables = variables),
  });
}

/** What stands before the source in its first line. */
const FUNCTION_HEAD = "(async () => {";
/** SpiderMonkey compiles a function when it is first called, which every invocation would repeat.
 * After an asm.js directive it compiles the rest of the script at once, even without asm.js
 * support. */
const COMPILE_EAGERLY = '(function () { "use asm"; }), ';

/** The error of `text` with its place in `text`: an open bracket is only missed behind its end. */
function placeInSource(error, text) {
  if (!(error instanceof SyntaxError) || !error.lineNumber) return error;
  const lines = text.trimEnd().split("\n");
  const last = lines[lines.length - 1];
  let [line, column] = [error.lineNumber, error.columnNumber ?? 0];
  if (line === 1) column = Math.max(column - FUNCTION_HEAD.length, 1);
  if (line > lines.length || (line === lines.length && column > last.length)) {
    [line, column] = [lines.length, last.length + 1];
  }
  Object.defineProperty(error, "lineNumber", { value: line, configurable: true });
  Object.defineProperty(error, "columnNumber", { value: column, configurable: true });
  return error;
}

/** `source` as a function that can be called; its lines keep their numbers in stack traces. */
function compile(source, file, prefix = "") {
  const plain = (text) => {
    try {
      return (0, eval)(`${prefix}${FUNCTION_HEAD}${text}\n})\n//# sourceURL=${file}`);
    } catch (error) {
      throw placeInSource(error, text);
    }
  };
  try {
    return plain(source);
  } catch (error) {
    const exported = source.replace(/^export\s+default\s+/m, "globalThis.__aerodbDefault = ");
    if (!(error instanceof SyntaxError) || exported === source) throw error;
    const run = plain(exported);
    return async () => {
      await run();
      if (!handler) setHandler(globalThis.__aerodbDefault);
    };
  }
}

function explain(error) {
  const text = `${error?.name ?? "Error"}: ${error?.message ?? error}`;
  const at = error?.lineNumber ? ` (line ${error.lineNumber}, column ${error.columnNumber ?? 0})` : "";
  const isModule = error instanceof SyntaxError ? /import|export/.test(text) : /require is not/.test(text);
  const bundling = isModule
    ? "; modules are bundled first: `aerodb function deploy` does it, or npx esbuild index.ts --bundle --format=iife --platform=browser"
    : "";
  return text + at + bundling;
}

/** Why source that is being deployed cannot answer requests; empty if nothing is wrong. */
async function refusal(run) {
  try {
    await run();
  } catch (error) {
    // Others may come of variables that it will have once it is deployed.
    return error instanceof ReferenceError ? explain(error) : "";
  }
  return handler ? "" : NO_HANDLER;
}

/** The parts of `body`. The engine would end a stream that has failed as if it were complete. */
function watched(body) {
  const reader = body.getReader();
  const pull = async (to) => {
    try {
      const { done, value } = await reader.read();
      if (!done && !(value instanceof Uint8Array)) {
        throw new TypeError(`the stream of a response has parts of bytes (Uint8Array), not ${typeof value}`);
      }
      if (!done && isRead()) return to.enqueue(value);
      if (!done) await reader.cancel("the client has left");
      finish(undefined);
    } catch (error) {
      console.error(error instanceof Error ? error : `thrown: ${error}`);
      finish(explain(error));
    }
    to.close();
  };
  return new ReadableStream({ pull }, { highWaterMark: 0 });
}

/** The response as it is sent. Without a length, only its end tells whether it is complete. */
function sent(response) {
  if (!(response instanceof Response)) throw new TypeError("the handler returned no Response");
  if (response.bodyUsed) throw new TypeError("the body of the response was read before: return response.clone()");
  const isStream = !response.headers.has("content-length") && response.body !== null;
  const found = isStream ? new Response(watched(response.body), response) : response;
  start(isStream);
  return found;
}

/** A response of this file. */
function said(text, status) {
  start(false);
  return new Response(text, { status });
}

/** Makes a method or getter call `requireInvocation` first. */
function guardMember(object, name) {
  const descriptor = Object.getOwnPropertyDescriptor(object, name);
  const kind = descriptor.get ? "get" : "value";
  const original = descriptor[kind];
  descriptor[kind] = function (...given) {
    requireInvocation();
    return Reflect.apply(original, this, given);
  };
  Object.defineProperty(object, name, descriptor);
}

const LOCATION_MEMBERS = ["hash", "host", "hostname", "href", "origin", "pathname", "port", "protocol", "search", "toString"];

/** Loads the source for an image. See `world.wit`. */
export function initialize(source, file, evaluate) {
  program = compile(source, file, COMPILE_EAGERLY);
  install();
  if (!evaluate) return;
  // These depend on the request without calling an import.
  for (const name of LOCATION_MEMBERS) guardMember(Object.getPrototypeOf(location), name);
  guardMember(Response, "redirect");
  guardMember(globalThis, "addEventListener");
  evaluation = program();
  // Each invocation reports the error.
  evaluation.catch(() => {});
}

async function answer(request) {
  if (!program) {
    const variables = readEnvironment();
    const isCheck = variables.has(CHECK);
    try {
      program = compile(variables.get(SOURCE) ?? "", variables.get(FILE) ?? "function.js");
    } catch (error) {
      if (!isCheck) console.error(explain(error));
      return said(explain(error), isCheck ? 400 : 500);
    }
    install();
    if (isCheck) {
      const why = await refusal(program);
      return said(why, why ? 400 : 200);
    }
  }
  try {
    await (evaluation ?? program());
    if (!handler) throw new TypeError(NO_HANDLER);
    return sent(await handler(request, { remoteAddr: ADDRESS, completed: Promise.resolve() }));
  } catch (error) {
    console.error(error instanceof Error ? error : `thrown: ${error}`);
    return said("Internal Server Error", 500);
  }
}

addEventListener("fetch", (event) => {
  fetchEvent = event;
  event.respondWith(answer(event.request));
});
