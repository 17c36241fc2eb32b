// What a supabase-js client knows: where the nodes are, who is signed in, and what others change.
import type { OfflineClient } from '../offline';

interface Channel {
  on(type: string, filter: object, heard: () => void): Channel;
  subscribe(changed: (status: string) => void): Channel;
}

/** Parts of supabase-js that its types hide. */
interface ClientParts {
  supabaseUrl?: string | URL;
  fetch?: typeof globalThis.fetch;
  channel?: (name: string) => Channel;
  removeChannel?: (channel: Channel) => unknown;
  auth: { storageKey?: string; storage?: { getItem(key: string): unknown } };
}

/** The nodes, with a `fetch` that sends the user's access token. */
export function connection(client: OfflineClient): { url: string; fetch: typeof globalThis.fetch } {
  const { supabaseUrl, fetch } = client as unknown as ClientParts;
  if (!supabaseUrl || !fetch)
    throw new TypeError(
      'offline(supabase, ..) requires a client created by createClient() from supabase-js',
    );
  return { url: String(supabaseUrl).replace(/\/+$/, ''), fetch };
}

/**
 * Returns the ID of the signed-in user, or null if there is none. The stored session is read first,
 * because an offline supabase-js tries to refresh an expired session for half a minute, and then
 * reports that there is none.
 */
export async function signedInUser(client: OfflineClient): Promise<string | null> {
  const { storage, storageKey } = (client as unknown as ClientParts).auth;
  try {
    const stored = JSON.parse(String(await storage?.getItem(storageKey ?? '')));
    const token = String(stored.access_token).split('.')[1] ?? '';
    const { sub } = JSON.parse(atob(token.replace(/-/g, '+').replace(/_/g, '/')));
    if (typeof sub === 'string') return sub;
  } catch {}
  const { data } = await client.auth.getSession();
  return data.session?.user.id ?? null;
}

/** Calls `wake` when somebody changes the collection, and once that is announced. Returns how to stop. */
export function announcements(
  client: OfflineClient,
  collection: string,
  wake: () => void,
): () => void {
  const parts = client as unknown as ClientParts;
  if (!parts.channel) return () => {};
  const name = `offline:${collection}:${Math.random().toString(36).slice(2)}`;
  const changes = { event: '*', schema: 'public', table: collection };
  const channel = parts.channel(name).on('postgres_changes', changes, wake);
  channel.subscribe((status) => status === 'SUBSCRIBED' && wake());
  return () => void parts.removeChannel?.(channel);
}
