// The server of `node:http`. `listen` makes it the function's handler.

import type { EventEmitter } from 'node:events';
import type * as streams from 'node:stream';
import { setHandler } from '../handler.ts';
import { type Bytes, concatBytes } from '../web/idl.ts';

type HeaderValue = string | number | readonly string[];
type HeaderList = Record<string, HeaderValue> | (string | string[])[];
type WriteCallback = (error?: Error | null) => void;

const ADDRESS = { address: '0.0.0.0', family: 'IPv4', port: 0 };
const NULL_BODY_STATUSES = [204, 205, 304];

/** The modules that the classes extend, which are loaded after this one. */
interface NodeModules {
  stream: typeof streams;
  Emitter: typeof EventEmitter;
  reasons: Record<number, string>;
}

function defineIncomingMessage({ stream }: NodeModules) {
  return class IncomingMessage extends stream.Readable {
    socket: EventEmitter;
    connection: EventEmitter;
    method = 'GET';
    url = '/';
    headers: Record<string, string> = {};
    rawHeaders: string[] = [];
    trailers = {};
    httpVersion = '1.1';
    httpVersionMajor = 1;
    httpVersionMinor = 1;
    complete = false;
    aborted = false;
    #reader: ReadableStreamDefaultReader<Bytes> | undefined;
    #request: Request | undefined;

    constructor(socket: EventEmitter, request: Request | undefined = undefined) {
      super();
      this.socket = socket;
      this.connection = socket;
      this.#request = request;
      if (!request) return;
      this.method = request.method;
      this.url = request.url.slice(request.url.indexOf('/', 'https://'.length));
      this.headers = Object.fromEntries(request.headers);
      // Body parsers look for one of the two, which a request over HTTP/2 may lack.
      if (request.body && !this.headers['content-length'])
        this.headers['transfer-encoding'] = 'chunked';
      this.rawHeaders = Object.entries(this.headers).flat();
    }

    override _read(): void {
      this.#reader ??= this.#request?.body?.getReader();
      Promise.resolve(this.#reader?.read()).then(
        (result) => {
          this.complete = !result?.value;
          this.push(result?.value ?? null);
        },
        (error) => this.destroy(error),
      );
    }

    setTimeout(): this {
      return this;
    }
  };
}

function defineServerResponse({ stream, reasons }: NodeModules) {
  return class ServerResponse extends stream.Writable {
    req: { method?: string; socket?: EventEmitter };
    socket: EventEmitter | undefined;
    statusCode = 200;
    statusMessage: string | undefined;
    headersSent = false;
    finished = false;
    #headers = new Map<string, HeaderValue>();
    #respond: (response: Response) => void;
    #output: ReadableStreamDefaultController<Bytes> | undefined;
    #hasResponded = false;
    /** The chunks that `end` has written, if they are the whole body. */
    #whole: Bytes[] | undefined;
    #resumeWriting: WriteCallback | undefined;

    constructor(request: ServerResponse['req'], respond: (response: Response) => void = () => {}) {
      super();
      this.req = request;
      this.socket = request.socket;
      this.#respond = respond;
    }

    setHeader(name: string, value: HeaderValue): this {
      if (this.headersSent) {
        throw Object.assign(new Error('Cannot set headers after they are sent to the client'), {
          code: 'ERR_HTTP_HEADERS_SENT',
        });
      }
      // This validates both.
      new Headers([[name, `${value}`]]);
      this.#headers.set(name.toLowerCase(), value);
      return this;
    }
    appendHeader(name: string, value: HeaderValue): this {
      const earlier = this.getHeader(name);
      return this.setHeader(
        name,
        earlier === undefined ? value : [earlier, value].flat().map(String),
      );
    }
    getHeader(name: string): HeaderValue | undefined {
      return this.#headers.get(name.toLowerCase());
    }
    getHeaders(): Record<string, HeaderValue> {
      return Object.fromEntries(this.#headers);
    }
    getHeaderNames(): string[] {
      return [...this.#headers.keys()];
    }
    hasHeader(name: string): boolean {
      return this.#headers.has(name.toLowerCase());
    }
    removeHeader(name: string): void {
      this.#headers.delete(name.toLowerCase());
    }
    setTimeout(): this {
      return this;
    }

    writeHead(status: number, reason?: string | HeaderList, given?: HeaderList): this {
      const headers = (typeof reason === 'string' ? given : (reason ?? given)) ?? {};
      this.statusCode = status;
      this.statusMessage = typeof reason === 'string' ? reason : reasons[status];
      if (Array.isArray(headers)) {
        const flat = Array.isArray(headers[0]) ? headers.flat() : headers;
        for (let at = 0; at < flat.length; at += 2) this.appendHeader(`${flat[at]}`, flat[at + 1]);
      } else {
        for (const [name, value] of Object.entries(headers)) this.setHeader(name, value);
      }
      this.headersSent = true;
      return this;
    }

    /** Middleware replaces `writeHead` to add headers at the last moment. */
    _implicitHeader(): void {
      if (!this.headersSent) this.writeHead(this.statusCode);
    }

    flushHeaders(): void {
      if (this.#hasResponded) return;
      this.#send(
        new ReadableStream<Bytes>({
          start: (controller) => {
            this.#output = controller;
          },
          pull: () => this.#continueWriting(),
          cancel: () => {
            this.#output = undefined;
            this.destroy();
          },
        }),
      );
    }

    override end(...given: unknown[]): this {
      if (!this.#hasResponded) this.#whole ??= [];
      this._implicitHeader();
      this.finished = true;
      return Reflect.apply(super.end, this, given);
    }

    override _write(chunk: Bytes, _encoding: string, done: WriteCallback): void {
      if (this.#whole) this.#whole.push(chunk);
      else this.flushHeaders();
      this.#resumeWriting = done;
      this.#output?.enqueue(chunk);
      if ((this.#output?.desiredSize ?? 1) > 0) this.#continueWriting();
    }

    override _final(done: WriteCallback): void {
      if (!this.#hasResponded) this.#send(concatBytes(this.#whole ?? []));
      this.#output?.close();
      this.#output = undefined;
      done();
    }

    override _destroy(error: Error | null, done: WriteCallback): void {
      if (!this.#hasResponded) this.#respond(new Response(null, { status: 500 }));
      this.#output?.error(error ?? new Error('the response was destroyed'));
      done(error);
    }

    #continueWriting(): void {
      const done = this.#resumeWriting;
      this.#resumeWriting = undefined;
      done?.();
    }

    #send(content: BodyInit): void {
      this._implicitHeader();
      const headers = [...this.#headers].flatMap(([name, values]) =>
        [values].flat().map((value): [string, string] => [name, `${value}`]),
      );
      const hasBody = this.req.method !== 'HEAD' && !NULL_BODY_STATUSES.includes(this.statusCode);
      if (!hasBody) this.#output = undefined;
      this.#respond(new Response(hasBody ? content : null, { status: this.statusCode, headers }));
      this.#hasResponded = true;
    }
  };
}

/** The members of `node:http` that belong to the server. */
export function createHttpServerModule(modules: NodeModules): object {
  const IncomingMessage = defineIncomingMessage(modules);
  const ServerResponse = defineServerResponse(modules);

  /** The node has the real socket. */
  class Socket extends modules.Emitter {
    readable = true;
    writable = true;
    remoteAddress = '';
    address = (): object => ADDRESS;
    setTimeout = (): this => this;
    setNoDelay = (): this => this;
    setKeepAlive = (): this => this;
    destroy = (): this => this;
  }

  class Server extends modules.Emitter {
    listening = false;

    constructor(...given: unknown[]) {
      super();
      const listener = given.at(-1);
      if (typeof listener === 'function') this.on('request', listener as () => void);
    }

    listen(...given: unknown[]): this {
      const listener = given.at(-1);
      if (typeof listener === 'function') this.once('listening', listener as () => void);
      this.listening = true;
      setHandler((request: Request) => new Promise((respond) => this.#handle(request, respond)));
      queueMicrotask(() => this.emit('listening'));
      return this;
    }
    close(listener?: () => void): this {
      if (listener) queueMicrotask(listener);
      return this;
    }
    address = (): object => ADDRESS;
    setTimeout = (): this => this;
    ref = (): this => this;
    unref = (): this => this;

    #handle(request: Request, respond: (response: Response) => void): void {
      const socket = new Socket();
      const message = new IncomingMessage(socket, request);
      const response = new ServerResponse(message, respond);
      request.signal.addEventListener('abort', () => {
        message.aborted = true;
        socket.writable = false;
        response.destroy();
        message.destroy();
        socket.emit('close');
      });
      this.emit('request', message, response);
    }
  }

  return {
    IncomingMessage,
    ServerResponse,
    Server,
    createServer: (...given: unknown[]) => new Server(...given),
  };
}
