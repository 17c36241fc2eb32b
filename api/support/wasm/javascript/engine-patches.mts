// Changes to the prebuilt engine and its generated bindings. Each fails the build if a new version
// of ComponentizeJS no longer has the code that it replaces.

import assert from 'node:assert/strict';

export function replaceOnce(text: string, old: string, replacement: string): string {
  assert.equal(text.split(old).length, 2, `expected exactly one ${old}`);
  return text.replace(old, () => replacement);
}

function replaceEach(text: string, pattern: RegExp, replacement: string): string {
  assert(text.search(pattern) >= 0, `expected ${pattern}`);
  return text.replace(pattern, replacement);
}

/**
 * StarlingMonkey limits the garbage-collected heap to SpiderMonkey's default of 32 MiB, and has no
 * option for it. The host limits the whole memory anyway.
 */
export function liftHeapLimit(wasm: Buffer): Buffer {
  // i32.add, i32.const 32 MiB, i32.store; and the same with -1, in as many bytes.
  const limited = Buffer.from('6a4180808010360200', 'hex');
  const unlimited = Buffer.from('6a41ffffff7f360200', 'hex');
  const position = wasm.indexOf(limited);
  assert(position >= 0 && position === wasm.lastIndexOf(limited), 'expected one heap limit');
  return Buffer.concat([
    wasm.subarray(0, position),
    unlimited,
    wasm.subarray(position + limited.length),
  ]);
}

/** Replaces the generated function of the same name, which counts bytes in an interpreted loop. */
const ARGUMENT_HELPERS = `
const $arguments = [];
function $allocateArgument(old, oldLength, alignment, length) {
  const pointer = $realloc(old, oldLength, alignment, length);
  if (pointer !== 0) $arguments.push(pointer);
  return pointer;
}
function $freeArguments() {
  while ($arguments.length > 0) $dealloc($arguments.pop());
}
const $encode = TEXT_ENCODER_UTF8.encode.bind(TEXT_ENCODER_UTF8);
function _utf8AllocateAndEncode(text) {
  const bytes = $encode(text);
  const ptr = $allocateArgument(0, 0, 1, bytes.length);
  new Uint8Array($memory.buffer, ptr, bytes.length).set(bytes);
  return { ptr, len: bytes.length };
}
`;

export function editBindings(generated: string): string {
  // The bindings run in a realm of their own, whose objects would fail \`instanceof\`.
  let code = replaceOnce(
    generated,
    'TextDecoder } = contentGlobal',
    'TextDecoder, TypeError, Uint8Array } = contentGlobal',
  );
  code = replaceEach(code, /new ComponentError\(/g, 'new TypeError(');
  code = replaceEach(
    code,
    /new Uint8Array\(\$memory\.buffer\.slice\((\w+), \w+ \+ (\w+) \* 1\)\)/g,
    'new Uint8Array(new Uint8Array($$memory.buffer, $1, $2))',
  );
  code = replaceOnce(code, 'new TextDecoder()', 'new TextDecoder("utf-8", { ignoreBOM: true })');
  code = replaceEach(code, /^\s*_debugLog\([^;]*\);$/gm, '');
  // The arguments of an import would stay allocated until the current export returns.
  code = replaceEach(code, /= \$realloc\(/g, '= $$allocateArgument(');
  code = replaceEach(code, /^function import_.*\{$/gm, '$& $$arguments.length = 0;');
  code = replaceEach(code, /\$import_[\w$]+\([^;]*\);/g, '$& $$freeArguments();');
  code = replaceEach(code, /^function _utf8AllocateAndEncode\([\s\S]*?^\}/m, '');
  return replaceOnce(code, 'class ComponentError', `${ARGUMENT_HELPERS}\nclass ComponentError`);
}
