// The imports of the engine, which `world.wit` describes. An error result throws a `TypeError`.

type HostBytes = Uint8Array<ArrayBuffer>;

declare module 'aerodb:functions/exchanges' {
  type Content = Uint8Array | undefined;
  export function respond(
    status: number,
    headers: string,
    content: Content,
    isStreamed: boolean,
  ): void;
  export function fail(): void;
  export function send(
    id: number,
    method: string,
    url: string,
    headers: string,
    content: Content,
    isStreamed: boolean,
  ): void;
  export function read(id: number): void;
  export function cancel(id: number): void;
  export function write(id: number, chunk: Uint8Array): void;
  export function close(id: number, error: string | undefined): void;
}

declare module 'aerodb:functions/invocation' {
  export function variable(name: string): string | undefined;
  export function variableNames(): string[];
  export function elapsedMs(): number;
}

declare module 'aerodb:functions/text' {
  export function normalize(text: string, form: string): string;
  export function unicodeRanges(property: string): string | undefined;
  export function zoneName(name: string): string | undefined;
  export function zoneOffset(name: string, unixMs: number): [number, string];
  export function zones(): string[];
}

declare module 'aerodb:functions/cryptography' {
  export function digest(hash: string, key: Uint8Array | undefined, data: Uint8Array): HostBytes;
  export function pbkdf2(
    hash: string,
    secret: Uint8Array,
    salt: Uint8Array,
    iterations: number,
    bytes: number,
  ): HostBytes;
  export function aes(
    mode: 'gcm' | 'cbc' | 'ctr' | 'kw',
    encrypts: boolean,
    key: Uint8Array,
    iv: Uint8Array,
    additional: Uint8Array,
    tagBytes: number,
    data: Uint8Array,
  ): HostBytes;
  export function publicPoint(curve: string, secret: Uint8Array): HostBytes;
  export function checkPoint(curve: string, point: Uint8Array): HostBytes;
  export function agree(curve: string, secret: Uint8Array, point: Uint8Array): HostBytes;
  export function verify(
    scheme: string,
    hash: string,
    saltBytes: number | undefined,
    key: Uint8Array[],
    data: Uint8Array,
    signature: Uint8Array,
  ): boolean;
  export function decryptRsa(
    hash: string,
    key: Uint8Array[],
    label: Uint8Array,
    data: Uint8Array,
  ): HostBytes;
}

declare module 'aerodb:functions/randomized' {
  export function sign(
    scheme: string,
    hash: string,
    saltBytes: number | undefined,
    key: Uint8Array[],
    data: Uint8Array,
  ): HostBytes;
  export function encryptRsa(
    hash: string,
    key: Uint8Array[],
    label: Uint8Array,
    data: Uint8Array,
  ): HostBytes;
  export function generateRsa(bits: number, exponent: Uint8Array): HostBytes;
}

declare module 'aerodb:functions/compression' {
  export function openCodec(format: string, level: number | undefined): number;
  export function feedCodec(codec: number, input: Uint8Array): [number, HostBytes, boolean];
  export function drainCodec(codec: number, finishes: boolean): [HostBytes, boolean];
  export function closeCodec(codec: number): void;
}

// It is used only through the globals that it defines.
declare module 'web-streams-polyfill';
