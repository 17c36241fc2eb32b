// Tells from the messages of a PostgreSQL connection whether the server still owes a reply.

const QUERY = 'Q'.charCodeAt(0);
const SYNC = 'S'.charCodeAt(0);
const READY_FOR_QUERY = 'Z'.charCodeAt(0);
const HEADER_BYTES = 5;

/** Finds the types of the messages in one direction. */
class MessageScanner {
  #header: number[];
  #skippedBytes = 0;

  /** `firstType` stands in for the type that a client's startup message lacks. */
  constructor(firstType: number | undefined) {
    this.#header = firstType === undefined ? [] : [firstType];
  }

  /** Counts the messages of these types that begin in `bytes`. */
  count(bytes: Uint8Array, types: number[]): number {
    let count = 0;
    let position = this.#skippedBytes;
    while (position < bytes.length) {
      const header = this.#header;
      while (header.length < HEADER_BYTES && position < bytes.length)
        header.push(bytes[position++]);
      if (header.length < HEADER_BYTES) break;
      if (types.includes(header[0])) count += 1;
      // The length includes its own four bytes.
      position += Math.max(
        ((header[1] << 24) | (header[2] << 16) | (header[3] << 8) | header[4]) - 4,
        0,
      );
      this.#header = [];
    }
    this.#skippedBytes = position - bytes.length;
    return count;
  }
}

export class DatabaseProgress {
  /** The server acknowledges a completed startup like a query. */
  #sent = new MessageScanner(QUERY);
  #received = new MessageScanner(undefined);
  #unansweredCount = 0;
  /** A driver can also wait for a reply after a flush. */
  #wasLastSent = false;

  get awaitsReply(): boolean {
    return this.#wasLastSent || this.#unansweredCount > 0;
  }

  noteSent(bytes: Uint8Array): void {
    this.#unansweredCount += this.#sent.count(bytes, [QUERY, SYNC]);
    this.#wasLastSent = true;
  }

  noteReceived(bytes: Uint8Array): void {
    this.#unansweredCount -= this.#received.count(bytes, [READY_FOR_QUERY]);
    this.#wasLastSent = false;
  }
}
