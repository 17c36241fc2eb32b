/**
 * The node that this page talks to: the one that served it, or, while that is away, another member
 * of the cluster. Members are known by the addresses that they advertise.
 */
import type { Schemas } from './request';
import { PREFIX } from './site';

/** Unanswered for so long, a request makes the page ask whether the node is there. */
const SILENCE_MS = 4_000;
/** How long a node may take to say that it is ready. */
const PROBE_MS = 2_000;
/** How often the page asks whether its own node is back. */
const RETURN_MS = 3_000;

interface Connection {
  /** What stands before the path of a request. */
  address: string;
  /** Ends the requests to a node that is given up. */
  given: AbortController;
}

let others: string[] = [];
let connection: Connection = { address: PREFIX, given: new AbortController() };
let moving: Promise<boolean> | undefined;
const listeners = new Set<() => void>();

type KnownNode = Pick<Schemas['Node'], 'http_addr'>;

/**
 * The addresses of the other members, if the page came from the advertised address of one. At any
 * other address a proxy or a domain stands before the cluster, and the page keeps to it.
 */
export function otherMembers(
  nodes: KnownNode[],
  page: Pick<Location, 'protocol' | 'host'>,
  prefix: string,
): string[] {
  const origins = nodes
    .map(({ http_addr }) => `${page.protocol}//${http_addr}`)
    .filter((address) => URL.canParse(address))
    .map((address) => new URL(address).origin);
  const own = `${page.protocol}//${page.host}`;
  if (prefix !== '' || !origins.includes(own)) return [];
  return origins.filter((origin) => origin !== own);
}

/** Notes who else is there, as `/cluster` tells. */
export function learnMembers(nodes: KnownNode[]): void {
  others = otherMembers(nodes, location, PREFIX);
}

/** The first of `addresses` that says it is ready; nothing if none does. */
export async function firstReady(
  addresses: string[],
  isReady: (address: string) => Promise<boolean>,
): Promise<string | undefined> {
  const probes = addresses.map(async (address) => {
    if (!(await isReady(address))) throw new Error(`${address} is not ready`);
    return address;
  });
  return Promise.any(probes).catch(() => undefined);
}

async function isReady(address: string): Promise<boolean> {
  const init = { signal: AbortSignal.timeout(PROBE_MS), cache: 'no-store' } as const;
  return fetch(`${address}/health/ready`, init).then(
    ({ ok }) => ok,
    () => false,
  );
}

/**
 * Goes on with another node, unless that has happened already, or the node at `address` is ready
 * after all. Returns whether a request is to be sent again.
 */
async function moveFrom(address: string, isGone: boolean): Promise<boolean> {
  if (connection.address !== address) return true;
  if (others.length === 0) return false;
  moving ??= findNext(address, isGone).finally(() => {
    moving = undefined;
  });
  return moving;
}

async function findNext(address: string, isGone: boolean): Promise<boolean> {
  if (!isGone && (await isReady(address))) return false;
  const candidates = [PREFIX, ...others].filter((other) => other !== address);
  const next = await firstReady(candidates, isReady);
  if (next !== undefined) connect(next);
  return next !== undefined;
}

function connect(address: string): void {
  const { given } = connection;
  connection = { address, given: new AbortController() };
  // What the page's own node answers still counts when it is taken up again.
  if (address !== PREFIX) {
    given.abort();
    void returnLater();
  }
  for (const listener of listeners) listener();
}

let returning: Promise<void> | undefined;

/** Files and links of the page name its own node: it is taken up again once it is ready. */
function returnLater(): Promise<void> {
  returning ??= (async () => {
    while (connection.address !== PREFIX) {
      await new Promise((resolve) => setTimeout(resolve, RETURN_MS));
      if (connection.address !== PREFIX && (await isReady(PREFIX))) connect(PREFIX);
    }
  })().finally(() => {
    returning = undefined;
  });
  return returning;
}

/** Whether sending a request twice does no more than sending it once. */
function isRepeatable(init: RequestInit): boolean {
  const method = init.method ?? 'GET';
  return method === 'GET' || method === 'HEAD' || new Headers(init.headers).has('Idempotency-Key');
}

/** Whether a node has refused a request before it did anything: any request can be sent again. */
export const isUntouched = (refusal: string): boolean =>
  /"(error_)?code":\s*"starting"/.test(refusal);

/** `fetch` from the cluster. A node that is away is replaced, and the request sent to the next. */
export async function fetchFromCluster(path: string, init: RequestInit = {}): Promise<Response> {
  const { address, given } = connection;
  const signals = [given.signal, ...(init.signal ? [init.signal] : [])];
  // A node whose machine has stopped says nothing at all.
  const silence = setInterval(() => moveFrom(address, false), SILENCE_MS);
  const again = () => isRepeatable(init) && !init.signal?.aborted;
  try {
    const answer = await fetch(address + path, { ...init, signal: AbortSignal.any(signals) });
    if (answer.status !== 503) return answer;
    // Going on with another node ends what this one still sends.
    const text = await answer.text();
    const response = new Response(text, answer);
    // Another node may do better than one that is starting, or cut off from the others.
    const hasMoved = await moveFrom(address, false);
    return hasMoved && (again() || isUntouched(text)) ? fetchFromCluster(path, init) : response;
  } catch (error) {
    if (init.signal?.aborted || !(await moveFrom(address, true)) || !again()) throw error;
    return fetchFromCluster(path, init);
  } finally {
    clearInterval(silence);
  }
}

/** The address of the node that answers now, for what makes its own requests. */
export function nodeAddress(): string {
  return connection.address === PREFIX ? `${location.origin}${PREFIX}` : connection.address;
}

export const isAtOtherNode = (): boolean => connection.address !== PREFIX;

/** Whether the page has other nodes to go on with. */
export const hasOthers = (): boolean => others.length > 0;

/** Calls `listener` whenever the page goes on with another node. */
export function onMove(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}
