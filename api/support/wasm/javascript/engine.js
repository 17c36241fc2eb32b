// The end of the script that `build.mts` turns into the engine: a WebAssembly component with a
// JavaScript interpreter inside. The script runs once, when the engine is built.
//
// Functions are written for Deno, as Supabase's are: `Deno.serve(handler)`.

import { serve } from "./handler.ts";
import { waitUntil } from "./invocation.ts";
import { denoVariables, processVariables } from "./variables.ts";
import { trackRejections } from "./web/rejections.ts";

export {
  check, compile, evaluate, finish, onAlarm, onChunk, onClientLeft, onFailure, onResponse, onWritten, settle, start,
} from "./invocation.ts";

globalThis.Deno = denoNamespace(denoVariables, serve);
globalThis.EdgeRuntime = { waitUntil: (promise) => void waitUntil(promise) };
process.env = processVariables;
trackRejections();
