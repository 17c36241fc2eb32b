// `FormData`, and its encodings in bodies.

import { Blob, createBlob, File, readBlob } from './blob.ts';
import {
  type Bytes,
  concatBytes,
  defineInterfaces,
  definePairIteration,
  encodeText,
  toWellFormed,
} from './idl.ts';

type FormValue = string | File;
type FormEntry = [name: string, value: FormValue];

const DASH = 0x2d;
const LINE_END = encodeText('\r\n');
const BLANK_LINE = encodeText('\r\n\r\n');
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

function toEntry(name: unknown, value: unknown, fileName: unknown): FormEntry {
  if (!(value instanceof Blob)) {
    if (fileName !== undefined) throw new TypeError('only a Blob can have a file name');
    return [toWellFormed(name), toWellFormed(value)];
  }
  if (value instanceof File && fileName === undefined) return [toWellFormed(name), value];
  const lastModified = value instanceof File ? value.lastModified : undefined;
  return [
    toWellFormed(name),
    new File([value], `${fileName ?? 'blob'}`, { type: value.type, lastModified }),
  ];
}

let listEntries: (form: FormData) => FormEntry[];

export class FormData {
  #entries: FormEntry[] = [];

  static {
    listEntries = (form) => form.#entries;
    definePairIteration(FormData, listEntries);
  }

  constructor(form: unknown = undefined) {
    if (form !== undefined) throw new TypeError('FormData takes no argument');
  }

  append(name: string, value: unknown, fileName: unknown = undefined): void {
    this.#entries.push(toEntry(name, value, fileName));
  }
  set(name: string, value: unknown, fileName: unknown = undefined): void {
    const entry = toEntry(name, value, fileName);
    const position = this.#entries.findIndex(([other]) => other === entry[0]);
    this.delete(entry[0]);
    this.#entries.splice(position < 0 ? this.#entries.length : position, 0, entry);
  }
  delete(name: string): void {
    const wanted = toWellFormed(name);
    this.#entries = this.#entries.filter(([other]) => other !== wanted);
  }
  get(name: string): FormValue | null {
    const wanted = toWellFormed(name);
    return this.#entries.find(([other]) => other === wanted)?.[1] ?? null;
  }
  getAll(name: string): FormValue[] {
    const wanted = toWellFormed(name);
    return this.#entries.filter(([other]) => other === wanted).map(([, value]) => value);
  }
  has(name: string): boolean {
    return this.get(name) !== null;
  }
}

const normalizeLines = (text: string): string => text.replace(/\r\n?|\n/g, '\r\n');
const escapeName = (name: string): string => name.replace(/["\r\n]/g, encodeURIComponent);
const unescapeName = (name: string): string => name.replace(/%(?:22|0D|0A)/g, decodeURIComponent);

export function encodeForm(form: FormData): { bytes: Bytes; type: string } {
  const boundary = `----${crypto.randomUUID().replaceAll('-', '')}`;
  const parts: Bytes[] = [];
  for (const [name, value] of listEntries(form)) {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name="${escapeName(normalizeLines(name))}"`;
    if (typeof value === 'string') {
      parts.push(encodeText(`${head}\r\n\r\n${normalizeLines(value)}\r\n`));
    } else {
      const type = value.type || 'application/octet-stream';
      parts.push(
        encodeText(
          `${head}; filename="${escapeName(value.name)}"\r\nContent-Type: ${type}\r\n\r\n`,
        ),
        readBlob(value),
        LINE_END,
      );
    }
  }
  parts.push(encodeText(`--${boundary}--\r\n`));
  return { bytes: concatBytes(parts), type: `multipart/form-data; boundary=${boundary}` };
}

function findBytes(bytes: Bytes, wanted: Bytes, from: number): number {
  for (let at = bytes.indexOf(wanted[0], from); at >= 0; at = bytes.indexOf(wanted[0], at + 1)) {
    let matched = 1;
    while (matched < wanted.length && bytes[at + matched] === wanted[matched]) matched += 1;
    if (matched === wanted.length) return at;
  }
  throw new TypeError('the multipart form is incomplete');
}

/** The parameter `name` of a header value, quoted or not. */
function readParameter(header: string, name: string): string | undefined {
  for (const [, key, quoted, bare] of header.matchAll(/;\s*([^\s;=]+)=(?:"([^"]*)"|([^\s;]*))/g)) {
    if (key.toLowerCase() === name) return quoted ?? bare;
  }
  return undefined;
}

function parseMultipart(bytes: Bytes, boundary: string, form: FormData): void {
  const delimiter = encodeText(`\r\n--${boundary}`);
  // The first boundary needs no line before it.
  let position =
    findBytes(bytes, delimiter.subarray(LINE_END.length), 0) + delimiter.length - LINE_END.length;
  while (bytes[position] !== DASH || bytes[position + 1] !== DASH) {
    const start = findBytes(bytes, BLANK_LINE, position) + BLANK_LINE.length;
    const end = findBytes(bytes, delimiter, start - LINE_END.length);
    const headers = decoder.decode(bytes.subarray(position, start));
    const disposition = /^content-disposition:(.*)$/im.exec(headers)?.[1] ?? '';
    const name = readParameter(disposition, 'name');
    if (name === undefined) throw new TypeError('a part of the multipart form has no name');
    const fileName = readParameter(disposition, 'filename');
    const content = bytes.subarray(start, end);
    if (fileName === undefined) {
      form.append(unescapeName(name), decoder.decode(content));
    } else {
      const type =
        /^content-type:[\t ]*(.*?)[\t ]*$/im.exec(headers)?.[1] ?? 'application/octet-stream';
      form.append(unescapeName(name), createBlob(content, type), unescapeName(fileName));
    }
    position = end + delimiter.length;
  }
}

export function parseForm(bytes: Bytes, contentType: string): FormData {
  const form = new FormData();
  const essence = contentType.split(';')[0].trim().toLowerCase();
  const boundary = readParameter(contentType, 'boundary');
  if (essence === 'multipart/form-data' && boundary) {
    parseMultipart(bytes, boundary, form);
  } else if (essence === 'application/x-www-form-urlencoded') {
    // The constructor would drop a leading question mark.
    for (const [name, value] of new URLSearchParams(`&${decoder.decode(bytes)}`))
      form.append(name, value);
  } else {
    throw new TypeError(
      `a body with the content type "${contentType}" cannot be decoded as form data`,
    );
  }
  return form;
}

defineInterfaces({ FormData });
