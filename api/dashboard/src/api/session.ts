/** The key that this browser is signed in with, or the access token of an admin. */
import { useSyncExternalStore } from 'react';
import { fetchFromCluster } from './members';
import { SessionChannel } from './sessionChannel';

const KEY = 'aerodb.key';
const RENEWAL = 'aerodb.renewal';
/** A session, and when its newest access token in any tab ends: a tab with an older one is behind. */
const RENEWED = 'aerodb.renewed';
const CLUSTER = 'aerodb.cluster';
/** Access tokens are renewed so long before they end. */
const AHEAD_MS = 60_000;
const listeners = new Set<() => void>();

/** What continues the session of an admin. */
interface Renewal {
  refresh_token: string;
  /** Seconds since the epoch. */
  expires_at: number;
}

export interface Session extends Renewal {
  access_token: string;
}

/**
 * `factor`: signed in with a password, and the cluster wants a second factor, too. `ended`: the
 * session ended by itself, and the page waits for the next sign-in.
 */
export type SignInState = 'out' | 'ended' | 'factor' | 'in';

let isFactorDue = false;
/** The token that the present one took the place of. */
let former: string | null = null;
let replacing: Promise<void> | undefined;
/** Unit tests run without a page and its storage. */
const isPage = typeof document !== 'undefined';
/** Whether somebody has signed out here, or was never signed in. */
let hasLeft = !isPage || key() === null;
let account = isPage ? claimsOf(key()).sub : '';
let cluster = isPage ? (localStorage.getItem(CLUSTER) ?? '') : '';
/** Counts the clusters that this page was shown for, one after another at the same address. */
let clusters = 0;

export function key(): string | null {
  return sessionStorage.getItem(KEY) || localStorage.getItem(KEY) || null;
}

function renewalHere(): Renewal | undefined {
  const stored = sessionStorage.getItem(RENEWAL);
  return stored ? (JSON.parse(stored) as Renewal) : undefined;
}

export function signInState(): SignInState {
  if (key() === null) return hasLeft ? 'out' : 'ended';
  return isFactorDue ? 'factor' : 'in';
}

/** The user and the session of an access token. Keys have none. */
function claimsOf(secret: string | null): { sub: string; session_id: string; exp: number } {
  const none = { sub: 'key', session_id: '', exp: 0 };
  try {
    const claims = secret?.split('.')[1]?.replaceAll('-', '+').replaceAll('_', '/') ?? '';
    return { ...none, ...JSON.parse(atob(claims)) };
  } catch {
    return none;
  }
}

/** Whose work this browser keeps: the signed-in account, also after its session has ended. */
export const accountName = (): string => account;

/** The cluster behind this page, as far as this browser knows. */
export const clusterId = (): string => cluster;

export function noteCluster(id: string): void {
  if (id === cluster) return;
  if (cluster !== '') clusters += 1;
  cluster = id;
  localStorage.setItem(CLUSTER, id);
  changed();
}

/** Signs in until the browser's tabs are closed, or on this browser for good. */
export function signIn(secret: string, stay: boolean): void {
  forget();
  (stay ? localStorage : sessionStorage).setItem(KEY, secret);
  begin();
}

/** Signs in an admin. */
export function signInAs(session: Session, needsFactor = false): void {
  isFactorDue = needsFactor;
  localStorage.removeItem(KEY);
  store(session);
  begin();
}

/** Whoever signs in here does so in the tabs that have no session, too. */
function begin(): void {
  hasLeft = false;
  account = claimsOf(key()).sub;
  share();
  changed();
}

function store({ access_token, refresh_token, expires_at }: Session): void {
  former = key();
  sessionStorage.setItem(RENEWAL, JSON.stringify({ refresh_token, expires_at }));
  sessionStorage.setItem(KEY, access_token);
  localStorage.setItem(RENEWED, `${claimsOf(access_token).session_id} ${expires_at}`);
}

/** Asks for the second factor over every page. */
export function requireFactor(): void {
  if (isFactorDue) return;
  isFactorDue = true;
  changed();
}

/** Goes on with the session that `work` brings, such as one that has shown a second factor. */
export async function replaceSession(work: () => Promise<Session>): Promise<void> {
  replacing = work()
    .then((session) => signInAs(session))
    .finally(() => {
      replacing = undefined;
    });
  await replacing;
}

/** Whether newer tokens of the same session took the place of `secret`, or do so now. */
export async function isReplaced(secret: string): Promise<boolean> {
  await replacing?.catch(() => undefined);
  const now = key();
  return now !== null && now !== secret && secret === former;
}

function forget(): void {
  isFactorDue = false;
  former = null;
  sessionStorage.removeItem(KEY);
  sessionStorage.removeItem(RENEWAL);
  localStorage.removeItem(KEY);
}

/** Signs out in all tabs. */
export function signOut(): void {
  hasLeft = true;
  channel.send({ type: 'left', account });
  forget();
  changed();
}

/** The cluster no longer takes the key. The page stays as it is, for whoever signs in again. */
export function endSession(): void {
  forget();
  changed();
}

/**
 * Waits until somebody has signed in after a session has ended, with the second factor unless the
 * request `isOfFactor`. Returns whether it is the same account, which may go on with what the page
 * has begun.
 */
export function signedInAgain(isOfFactor: boolean, signal?: AbortSignal | null): Promise<boolean> {
  const before = account;
  return new Promise((resolve) => {
    const look = () => {
      const state = signInState();
      const isIn = state === 'in' || (state === 'factor' && isOfFactor);
      if (!isIn && state !== 'out' && !signal?.aborted) return;
      unsubscribe();
      signal?.removeEventListener('abort', look);
      resolve(isIn && account === before && !signal?.aborted);
    };
    const unsubscribe = subscribe(look);
    signal?.addEventListener('abort', look);
    look();
  });
}

const channel = new SessionChannel({
  onAsked: () => share(),
  onShared: ({ secret, renewal }) => {
    const [own, theirs] = [claimsOf(key()), claimsOf(secret)];
    const isSame = own.session_id !== '' && own.session_id === theirs.session_id;
    if (key() !== null && !(isSame && theirs.exp >= own.exp)) return;
    // An ended session goes on as the same account only: its page has that account's work.
    if (signInState() === 'ended' && theirs.sub !== account) return;
    former = key();
    sessionStorage.setItem(KEY, secret);
    if (renewal) sessionStorage.setItem(RENEWAL, renewal);
    hasLeft = false;
    isFactorDue = false;
    account = theirs.sub;
    changed();
  },
  onLeft: (left) => {
    if (left !== account) return;
    hasLeft = true;
    forget();
    changed();
  },
});

/** Gives the session of this tab to those without one. A key in `localStorage` is theirs already. */
function share(): void {
  const secret = sessionStorage.getItem(KEY);
  if (!secret || isFactorDue) return;
  channel.send({ type: 'session', secret, renewal: sessionStorage.getItem(RENEWAL) });
}

/** Takes over the session of another tab, if there is one. */
export async function joinTabs(): Promise<void> {
  if (key() === null) await channel.ask(() => key() !== null);
}

let renewing: Promise<void> | undefined;

/** The key for the next request. The token of an admin is renewed before it ends. */
export async function currentKey(): Promise<string | null> {
  const renewal = renewalHere();
  if (renewal && renewal.expires_at * 1000 - Date.now() < AHEAD_MS) {
    renewing ??= renew(renewal).finally(() => {
      renewing = undefined;
    });
    await renewing;
  }
  return key();
}

/**
 * Without an answer the old token stays, and the next request tries again. A refresh token that
 * another tab has used long ago would count as stolen: a tab that slept asks the others instead.
 */
async function renew(renewal: Renewal): Promise<void> {
  const { refresh_token, expires_at } = renewal;
  const [session, newest] = (localStorage.getItem(RENEWED) ?? '').split(' ');
  if (session === claimsOf(key()).session_id && Number(newest) > expires_at) {
    await channel.ask(() => renewalHere()?.refresh_token !== refresh_token);
    if (renewalHere()?.refresh_token === refresh_token) endSession();
    return;
  }
  const response = await fetchFromCluster('/auth/v1/token?grant_type=refresh_token', {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify({ refresh_token }),
  }).catch(() => undefined);
  if (response?.ok) {
    store((await response.json()) as Session);
    share();
  } else if (response && response.status < 500 && response.status !== 429) endSession();
}

function changed(): void {
  for (const listener of [...listeners]) listener();
}

/** Calls `listener` after each sign-in and sign-out. Returns what ends that. */
export function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  window.addEventListener('storage', listener);
  return () => {
    listeners.delete(listener);
    window.removeEventListener('storage', listener);
  };
}

/** How far this browser is signed in. */
export function useSignInState(): SignInState {
  return useSyncExternalStore(subscribe, signInState);
}

/** Whether an admin is signed in here, and not a key. */
export function useIsAdmin(): boolean {
  return useSyncExternalStore(subscribe, () => sessionStorage.getItem(RENEWAL) !== null);
}

/** The cluster and the account that a page is shown for: with another one it begins anew. */
export function useOwner(): string {
  return useSyncExternalStore(subscribe, () => `${clusters} ${account}`);
}
