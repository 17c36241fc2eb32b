/**
 * Checks the checksums of a backup while it passes by. `api/support/backup-format` describes the format: records,
 * each with its kind, its length and a CRC-32C over both and its body.
 */

/** What the file begins with; the last byte is the version of the format. */
const MAGIC = [...new TextEncoder().encode('AEROBAK'), 1];
const HEAD_BYTES = 9;
/** No record is longer: such a length is damage. */
const BODY_BYTES_MAX = 4 << 20;
const HEADER = 1;
const END = 7;
const STOPPED = 9;

/** CRC-32C, by table: eight bytes a step would be faster, but networks are slower still. */
const TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ 0x82f63b78 : value >>> 1;
  return value;
});

export function crc32c(...parts: Uint8Array[]): number {
  let crc = 0xffffffff;
  for (const part of parts) {
    for (let at = 0; at < part.length; at++)
      crc = (TABLE[(crc ^ (part[at] as number)) & 0xff] as number) ^ (crc >>> 8);
  }
  return ~crc >>> 0;
}

/** What the header of a backup says. */
export interface Header {
  id: string;
  revision: number;
  time_ms: number;
  cluster: string;
}

/** The texts and whole numbers of a protobuf message, by their number. */
function fields(message: Uint8Array): Map<number, string | number> {
  const found = new Map<number, string | number>();
  let at = 0;
  const varint = () => {
    let value = 0;
    for (let scale = 1; at < message.length; scale *= 128) {
      const byte = message[at++] as number;
      value += (byte & 127) * scale;
      if (byte < 128) break;
    }
    return value;
  };
  while (at < message.length) {
    const tag = varint();
    if ((tag & 7) === 0) found.set(tag >>> 3, varint());
    else if ((tag & 7) === 2) {
      const length = varint();
      found.set(tag >>> 3, new TextDecoder().decode(message.subarray(at, at + length)));
      at += length;
    } else break;
  }
  return found;
}

export class Damage extends Error {}

export class Checker {
  private rest = new Uint8Array();
  /** Bytes that were checked. */
  bytes = 0;
  private ended = false;
  private header: Header | undefined;

  /** Takes the next bytes of the file; throws at the first that is damaged. */
  push(piece: Uint8Array): void {
    const all = new Uint8Array(this.rest.length + piece.length);
    all.set(this.rest);
    all.set(piece, this.rest.length);
    let at = 0;
    if (this.bytes === 0) {
      if (all.length < MAGIC.length) {
        this.rest = all;
        return;
      }
      if (!MAGIC.every((byte, index) => all[index] === byte))
        throw new Damage('The file is not a backup, or was created by a newer version.');
      at = MAGIC.length;
    }
    const view = new DataView(all.buffer);
    while (all.length - at >= HEAD_BYTES) {
      const length = view.getUint32(at + 1, true);
      if (length > BODY_BYTES_MAX) throw this.damage(at);
      const next = at + HEAD_BYTES + length;
      if (next > all.length) break;
      const body = all.subarray(at + HEAD_BYTES, next);
      if (crc32c(all.subarray(at, at + 5), body) !== view.getUint32(at + 5, true))
        throw this.damage(at);
      this.record(all[at] as number, body);
      at = next;
    }
    this.bytes += at;
    this.rest = all.slice(at);
  }

  private damage(at: number): Damage {
    return new Damage(`Damaged at byte ${this.bytes + at}: checksum mismatch.`);
  }

  private record(kind: number, body: Uint8Array): void {
    if (kind === STOPPED)
      throw new Damage(`The node stopped sending: ${new TextDecoder().decode(body)}`);
    if (kind === HEADER) {
      const found = fields(body);
      this.header = {
        id: String(found.get(1)),
        cluster: String(found.get(2)),
        revision: Number(found.get(5)),
        time_ms: Number(found.get(6)),
      };
    }
    this.ended = kind === END;
  }

  /** What the backup is; throws if its end is missing. */
  finish(): Header {
    if (!this.header || !this.ended || this.rest.length > 0)
      throw new Damage(`The file is truncated after ${this.bytes} bytes.`);
    return this.header;
  }
}
