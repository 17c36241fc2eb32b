// Prints errors and format strings as Deno does.

/** The frames of an error that are printed. */
const FRAMES_MAX = 10;
const CAUSES_MAX = 10;
const PRINTING_METHODS = ['debug', 'error', 'info', 'log', 'trace', 'warn'] as const;

/** What was printed while an image was built. `undefined` during an invocation. */
let deferred: (() => void)[] | undefined = [];

/** An error without the frames of the engine. */
function describeError(error: Error, depth = 0): string {
  const frames = String(error.stack ?? '')
    .split('\n')
    .filter((frame) => frame && !frame.includes('engine.js') && !frame.includes('initializer.js'));
  const lines = frames.slice(0, FRAMES_MAX).map((frame) => {
    const [, name, place] = /^(?:async\*)?([^@]*)@(.*)$/.exec(frame) ?? [frame, '', frame];
    return `    at ${name || '<anonymous>'} (${place})`;
  });
  if (error.cause instanceof Error && depth < CAUSES_MAX) {
    lines.push(`Caused by ${describeError(error.cause, depth + 1)}`);
  }
  return [`${error.name}: ${error.message}`, ...lines].join('\n');
}

function formatValue(mark: string, value: unknown): string {
  if (mark === '%c') return '';
  if (mark === '%d') return String(Number(value));
  if (mark === '%i') return String(Number.parseInt(String(value), 10));
  if (mark === '%f') return String(Number.parseFloat(String(value)));
  if (value instanceof Error) return describeError(value);
  if (mark === '%s' && (typeof value !== 'object' || value === null)) return String(value);
  try {
    return JSON.stringify(value);
  } catch {
    // It is circular, or has a BigInt.
    return String(value);
  }
}

/** What `console.log("%s has %d", ...)` prints. */
function formatArguments(given: unknown[]): unknown[] {
  const [template, ...rest] = given;
  if (typeof template !== 'string' || !template.includes('%')) return given;
  const text = template.replace(/%[%cdfijoOs]/g, (mark) => {
    if (mark === '%%') return '%';
    return rest.length === 0 ? mark : formatValue(mark, rest.shift());
  });
  return [text, ...rest];
}

/** Prints the output of top-level code that ran in the image, and all later output at once. */
export function beginPrinting(): void {
  const printed = deferred;
  deferred = undefined;
  if (printed?.length) for (const print of printed) print();
}

for (const name of PRINTING_METHODS) {
  const print = console[name].bind(console);
  console[name] = (...given: unknown[]): void => {
    const values = formatArguments(given).map((one) =>
      one instanceof Error ? describeError(one) : one,
    );
    if (deferred) deferred.push(() => print(...values));
    else print(...values);
  };
}

/** A function can replace the methods of `console`. */
export const printError = console.error;
