// The function's source, and the handler that it registers.

/** Where a function listens, and who calls it: nobody can connect to it. */
export const ADDRESS = { transport: 'tcp', hostname: '', port: 0 };

const EXAMPLE = 'Deno.serve((request) => new Response("hello"))';
export const NO_HANDLER = `the function has no handler: call ${EXAMPLE}`;
/** What stands before the source in its first line. */
const FUNCTION_HEAD = '(async () => {';
/**
 * SpiderMonkey compiles a function when it is first called, which every invocation would repeat.
 * After an asm.js directive it compiles the rest of the script at once, even without asm.js support.
 */
const COMPILE_EAGERLY = '(function () { "use asm"; }), ';
const evaluateGlobally: (source: string) => Program = Reflect.get(globalThis, 'eval');

type RequestHandler = (request: unknown, info: object) => unknown;
type Program = () => Promise<void>;

interface PlacedError extends Error {
  lineNumber?: number;
  columnNumber?: number;
}

interface ServeOptions {
  fetch?: RequestHandler;
  handler?: RequestHandler;
  onError?: (error: unknown) => unknown;
  onListen?: (address: object) => void;
}

let handler: RequestHandler | undefined;

export const findHandler = (): RequestHandler | undefined => handler;

/** Takes a function, or an object with `fetch` or `handler`. */
export function setHandler(given: unknown): void {
  const options = given as ServeOptions | undefined;
  const found = typeof given === 'function' ? given : (options?.fetch ?? options?.handler);
  if (typeof found !== 'function') throw new TypeError(`Deno.serve takes a function: ${EXAMPLE}`);
  handler = found.bind(given);
}

/** `Deno.serve`. Options for the listening socket do not apply. */
export function serve(...given: unknown[]): object {
  setHandler(given.findLast((one) => typeof one === 'function') ?? given[0]);
  // An object with `fetch` is an app, whose `onError` method has another meaning.
  const isOptions = (one: unknown): boolean =>
    typeof one === 'object' && !(one as ServeOptions)?.fetch;
  const { onError, onListen } = (given.find(isOptions) ?? {}) as ServeOptions;
  const unguarded = handler;
  if (onError) {
    handler = async (request, info) => {
      try {
        return await unguarded?.(request, info);
      } catch (error) {
        return onError(error);
      }
    };
  }
  onListen?.(ADDRESS);
  return {
    addr: ADDRESS,
    finished: Promise.resolve(),
    shutdown: async () => {},
    ref() {},
    unref() {},
  };
}

/** Gives a syntax error its place in `source`. An open bracket is missed only after its end. */
function placeInSource(error: unknown, source: string, prefix: string): unknown {
  if (!(error instanceof SyntaxError)) return error;
  let { lineNumber: line, columnNumber: column = 0 } = error as PlacedError;
  if (!line) return error;
  const lines = source.trimEnd().split('\n');
  const last = lines[lines.length - 1];
  if (line === 1) column = Math.max(column - prefix.length, 1);
  if (line > lines.length || (line === lines.length && column > last.length)) {
    line = lines.length;
    column = last.length + 1;
  }
  return Object.defineProperties(error, {
    lineNumber: { value: line },
    columnNumber: { value: column },
  });
}

/** Compiles `source` into a function. Its lines keep their numbers in stack traces. */
export function compileProgram(source: string, file: string, eagerly: boolean): Program {
  const prefix = `${eagerly ? COMPILE_EAGERLY : ''}${FUNCTION_HEAD}`;
  const compile = (text: string): Program => {
    try {
      return evaluateGlobally(`${prefix}${text}\n})\n//# sourceURL=${file}`);
    } catch (error) {
      throw placeInSource(error, text, prefix);
    }
  };
  try {
    return compile(source);
  } catch (error) {
    const exported = source.replace(/^export\s+default\s+/m, 'globalThis.__aerodbDefault = ');
    if (!(error instanceof SyntaxError) || exported === source) throw error;
    const run = compile(exported);
    return async () => {
      await run();
      if (!handler) setHandler(Reflect.get(globalThis, '__aerodbDefault'));
    };
  }
}

/** Says why source cannot be deployed. */
export function explainRefusal(error: unknown): string {
  const {
    name = 'Error',
    message = error,
    lineNumber,
    columnNumber = 0,
  } = (error ?? {}) as Partial<PlacedError>;
  const text = `${name}: ${message}`;
  const place = lineNumber ? ` (line ${lineNumber}, column ${columnNumber})` : '';
  const isModule =
    error instanceof SyntaxError ? /import|export/.test(text) : /require is not/.test(text);
  const advice =
    '; modules are bundled first: `aerodb function deploy` does it, or npx esbuild index.ts --bundle --format=iife --platform=browser';
  return `${text}${place}${isModule ? advice : ''}`;
}
