// `node split-memory.mjs FILE` moves the linear memory of a component into a core module that the
// component imports. The host can then start an instance from any memory image without compiling
// the component's code again (`src/image.rs`). The rewritten component has:
//
// - an import `image`: a core module that exports `memory`
// - an export `base-image`: such a module, with the original contents of the memory
// - an export `read-memory: func() -> list<u8>`, which returns the whole memory
//
// Only the constructs that wit-component emits are supported. Anything else fails the build.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";

// Section IDs and sorts of the binary formats.
const MODULE = { type: 1, import: 2, function: 3, memory: 5, global: 6, export: 7, start: 8, code: 10, data: 11, dataCount: 12 };
const COMPONENT = { custom: 0, module: 1, coreInstance: 2, coreType: 3, component: 4, instance: 5, alias: 6, type: 7, canon: 8, import: 10, export: 11 };
const SORT = { core: 0, func: 1, type: 3, instance: 5 };
const CORE_SORT = { func: 0, memory: 2, module: 0x11, instance: 0x12 };
const HEADER_BYTES = 8;
const MODULE_HEADER = [0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0];

class ByteReader {
  position = 0;
  constructor(bytes) {
    this.bytes = bytes;
  }
  take(length) {
    assert(this.position + length <= this.bytes.length, "unexpected end of a section");
    return this.bytes.subarray(this.position, (this.position += length));
  }
  byte = () => this.take(1)[0];
  rest = () => this.take(this.bytes.length - this.position);
  name = () => this.take(this.number()).toString();
  number() {
    const byte = this.byte();
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * this.number();
  }
  vector(readItem) {
    return Array.from({ length: this.number() }, () => readItem());
  }
}

/** Concatenates bytes, buffers and arrays of both. */
const join = (...parts) => Buffer.concat(parts.flat(Infinity).map((part) => (typeof part === "number" ? Buffer.of(part) : part)));
const unsigned = (value) => (value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...unsigned(value >>> 7)]);
const signed = (value) => (value < 0x40 ? [value] : [(value & 0x7f) | 0x80, ...signed(value >>> 7)]);
const sized = (bytes) => join(unsigned(bytes.length), bytes);
const name = (text) => sized(Buffer.from(text));
const vector = (...items) => join(unsigned(items.length), items);
const section = (id, ...content) => join(id, sized(join(content)));

function readSections(bytes) {
  const reader = new ByteReader(bytes.subarray(HEADER_BYTES));
  const sections = [];
  while (reader.position < reader.bytes.length) sections.push({ id: reader.byte(), content: reader.take(reader.number()) });
  return sections;
}

/** A memory of any size. */
const MEMORY_TYPE = [CORE_SORT.memory, 0, 0];
const MEMORY_IMPORT = [name("image"), name("memory"), MEMORY_TYPE];
/** The instantiation argument that satisfies it. The image is core instance 0. */
const IMAGE_ARGUMENT = [name("image"), CORE_SORT.instance, 0];

/** `read` returns the list (0, size of the memory) at address 0, which holds no data. */
const READER_MODULE = join(
  MODULE_HEADER,
  section(MODULE.type, vector([0x60, vector(), vector(0x7f)])),
  section(MODULE.import, vector(MEMORY_IMPORT)),
  section(MODULE.function, vector(0)),
  section(MODULE.export, vector([name("read"), CORE_SORT.func, 0])),
  section(MODULE.code, vector(sized(join(
    vector(), // no locals
    [0x41, 0, 0x3f, 0], // i32.const 0, memory.size
    [0xad, 0x42, 48, 0x86], // i64.extend_i32_u, i64.const 48, i64.shl
    [0x37, 3, 0], // i64.store
    [0x41, 0, 0x0b], // i32.const 0, end
  )))),
);

/** Splits a core module into one that imports its memory and one that defines it. */
function splitModule(bytes) {
  const sections = readSections(bytes);
  const find = (id) => sections.find((one) => one.id === id)?.content;
  // An image holds only memory. The stack pointer has its initial value between calls.
  assert.equal(new ByteReader(find(MODULE.global)).number(), 1, "the module has globals other than the stack pointer");
  assert.equal(new ByteReader(find(MODULE.memory)).number(), 1, "the module has several memories");
  assert.equal(find(MODULE.start), undefined, "the module has a start function");
  const imports = new ByteReader(find(MODULE.import));
  const withMemory = join(unsigned(imports.number() + 1), imports.rest(), MEMORY_IMPORT);
  const kept = sections.filter(({ id }) => ![MODULE.memory, MODULE.data, MODULE.dataCount].includes(id));
  return {
    code: join(MODULE_HEADER, kept.map(({ id, content }) => section(id, id === MODULE.import ? withMemory : content))),
    image: join(
      MODULE_HEADER,
      section(MODULE.memory, find(MODULE.memory)),
      section(MODULE.export, vector([name("memory"), CORE_SORT.memory, 0])),
      section(MODULE.data, find(MODULE.data)),
    ),
  };
}

/** The sizes of the component's index spaces. The imported image comes first in two of them. */
const counts = { modules: 1, coreInstances: 1, coreFuncs: 0, coreMemories: 0, funcs: 0, types: 0 };

function countItem(sort, coreSort) {
  assert.notEqual(coreSort, CORE_SORT.module, "a core module is aliased");
  if (sort === SORT.func) counts.funcs += 1;
  if (sort === SORT.type) counts.types += 1;
  if (coreSort === CORE_SORT.func) counts.coreFuncs += 1;
  if (coreSort === CORE_SORT.memory) counts.coreMemories += 1;
}

/** Renumbers a core instance, and passes the image to the main module, which is the first. */
function rewriteCoreInstance(reader) {
  counts.coreInstances += 1;
  if (reader.byte() === 1) return [1, vector(...reader.vector(() => [name(reader.name()), reader.byte(), unsigned(reader.number())]))];
  const module = reader.number();
  const given = reader.vector(() => [name(reader.name()), reader.byte(), unsigned(reader.number() + 1)]);
  return [0, unsigned(module + 1), vector(...given, ...(module === 0 ? [IMAGE_ARGUMENT] : []))];
}

function rewriteAlias(reader) {
  const sort = reader.byte();
  const coreSort = sort === SORT.core ? reader.byte() : undefined;
  countItem(sort, coreSort);
  const target = reader.byte();
  assert(target <= 1, "unsupported outer alias");
  // Target 1 is an export of a core instance.
  return [sort, coreSort ?? [], target, unsigned(reader.number() + (target === 1 ? 1 : 0)), name(reader.name())];
}

function countCanonicalFunction(reader) {
  const kind = reader.byte();
  assert(kind <= 4, `unsupported canonical function ${kind}`);
  const [isLift, isLower] = [kind === 0, kind === 1];
  if (isLift || isLower) {
    reader.byte();
    reader.number();
    // Options from 3 on have an index.
    reader.vector(() => reader.byte() >= 3 && reader.number());
  }
  if (!isLower) reader.number();
  counts[isLift ? "funcs" : "coreFuncs"] += 1;
}

/** Counts an import, or the beginning of an export, which has the same shape. */
function countExternal(reader) {
  assert.equal(reader.byte(), 0, "unsupported form of name");
  const [item, sort] = [reader.name(), reader.byte()];
  assert([SORT.func, SORT.instance].includes(sort), `${item} is neither a function nor an instance`);
  reader.number();
  countItem(sort);
}

function countExport(reader) {
  countExternal(reader);
  const hasType = reader.byte() === 1;
  if (hasType) {
    reader.byte();
    reader.number();
  }
}

/** The new content of a section other than the main module. */
function rewriteSection({ id, content }) {
  const reader = new ByteReader(content);
  const readAll = (readItem) => {
    const items = reader.vector(() => readItem(reader));
    assert.equal(reader.rest().length, 0, `unexpected bytes in section ${id}`);
    return items;
  };
  if (id === COMPONENT.coreInstance) return vector(...readAll(rewriteCoreInstance));
  if (id === COMPONENT.alias) return vector(...readAll(rewriteAlias));
  if (id === COMPONENT.module) counts.modules += 1;
  else if (id === COMPONENT.type) counts.types += reader.number();
  else if (id === COMPONENT.canon) readAll(countCanonicalFunction);
  else if (id === COMPONENT.import) readAll(countExternal);
  else if (id === COMPONENT.export) readAll(countExport);
  else assert([COMPONENT.custom, COMPONENT.component, COMPONENT.instance].includes(id), `unsupported section ${id}`);
  return content;
}

const file = process.argv[2];
const component = readFileSync(file);
const sections = readSections(component);
const main = sections.find(({ id }) => id === COMPONENT.module);
const { code, image } = splitModule(main.content);
main.content = code;
// The debug names refer to the old indexes.
const isNames = ({ id, content }) => id === COMPONENT.custom && new ByteReader(content).name() === "component-name";
const rewritten = sections.filter((one) => !isNames(one)).map((one) => section(one.id, rewriteSection(one)));
assert.equal(counts.coreMemories, 1, "the component has several memories");

const { modules, coreInstances, coreFuncs, funcs, types } = counts;
writeFileSync(file, join(
  component.subarray(0, HEADER_BYTES),
  // (core type (module (export "memory" (memory 0))))
  section(COMPONENT.coreType, vector([0x50, vector([3, name("memory"), MEMORY_TYPE])])),
  section(COMPONENT.import, vector([0, name("image"), SORT.core, CORE_SORT.module, 0])),
  section(COMPONENT.coreInstance, vector([0, 0, vector()])),
  rewritten,
  section(COMPONENT.module, READER_MODULE),
  section(COMPONENT.module, image),
  section(COMPONENT.coreInstance, vector([0, unsigned(modules), vector(IMAGE_ARGUMENT)])),
  section(COMPONENT.alias, vector([SORT.core, CORE_SORT.func, 1, unsigned(coreInstances), name("read")])),
  // (type $bytes (list u8)) (type (func (result $bytes)))
  section(COMPONENT.type, vector([0x70, 0x7d], [0x40, vector(), 0, signed(types)])),
  // (canon lift (core func $read) (memory 0))
  section(COMPONENT.canon, vector([0, 0, unsigned(coreFuncs), vector([3, 0]), unsigned(types + 1)])),
  section(COMPONENT.export, vector(
    [0, name("read-memory"), SORT.func, unsigned(funcs), 0],
    [0, name("base-image"), SORT.core, CORE_SORT.module, unsigned(modules + 1), 0],
  )),
));
