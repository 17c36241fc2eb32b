/** A channel that this page joins, by the protocol of Supabase Realtime. */
import { type Channel, Socket } from 'phoenix';
import type { Json } from '../api/json';
import { nodeAddress, onMove } from '../api/members';
import { currentKey, key, subscribe } from '../api/session';

/** Messages that are kept in the page. */
const MESSAGES_MAX = 500;

export interface Join {
  topic: string;
  private: boolean;
  /** Collection whose changes are followed; none if it is empty. */
  collection: string;
  event: string;
  filter: string;
}

export interface Message {
  id: number;
  time: number;
  /** `broadcast`, `postgres_changes`, `presence_state`, `presence_diff` or `system`. */
  kind: string;
  /** The name of a broadcast, or the kind of a change. */
  name: string;
  payload: Json;
}

export type State = 'closed' | 'joining' | 'joined' | 'failed';

interface Seen {
  type?: string;
  event?: string;
  payload?: Json;
  message?: string;
  data?: { type: string };
}

/** What clients of Supabase wait for before they read changes. */
const FOLLOWS = 'Subscribed to PostgreSQL';

/** What a message is called in the list. */
export function nameOf(kind: string, seen: Seen, collection: string): string {
  if (kind === 'broadcast') return seen.event ?? '';
  if (kind === 'postgres_changes') return seen.data?.type.toLowerCase() ?? '';
  return seen.message === FOLLOWS ? `subscribed to changes in ${collection}` : (seen.message ?? '');
}

export class Listener {
  private socket: Socket | undefined;
  private channel: Channel | undefined;
  private count = 0;
  private unfollow: (() => void) | undefined;
  private readonly observers = new Set<() => void>();
  private version = 0;
  messages: Message[] = [];
  state: State = 'closed';
  reason = '';
  /** What was joined last. */
  joined: Join | undefined;

  /** For `useSyncExternalStore`. */
  readonly observe = (observer: () => void) => {
    this.observers.add(observer);
    return () => this.observers.delete(observer);
  };
  readonly current = () => this.version;

  private onChange(): void {
    this.version += 1;
    for (const observer of this.observers) observer();
  }

  async join(wanted: Join): Promise<void> {
    this.leave();
    this.joined = wanted;
    this.set('joining');
    // The channel is joined anew at the node that the page goes on with.
    this.unfollow = onMove(() => void this.join(wanted));
    const secret = await currentKey();
    this.socket = new Socket(`${nodeAddress().replace(/^http/, 'ws')}/realtime/v1`, {
      params: { apikey: secret },
      timeout: 10_000,
    });
    this.socket.connect();
    const { topic, collection, event, filter } = wanted;
    const change = { event, schema: 'public', table: collection, ...(filter ? { filter } : {}) };
    const config = {
      broadcast: { self: true, ack: true },
      presence: { key: '', enabled: true },
      postgres_changes: collection ? [change] : [],
      private: wanted.private,
    };
    this.channel = this.socket.channel(`realtime:${topic}`, { config, access_token: secret });
    // Everything that comes is shown, whatever it is called.
    this.channel.onMessage = (kind: string, payload: Seen) => {
      if (!kind.startsWith('phx_') && !kind.startsWith('chan_')) this.add(kind, payload);
      return payload;
    };
    this.channel
      .join()
      .receive('ok', () => this.set('joined'))
      .receive('error', ({ reason }: { reason?: string }) =>
        this.fail(reason ?? 'The request was rejected.'),
      )
      .receive('timeout', () => this.fail('The request to the node timed out.'));
  }

  private add(kind: string, seen: Seen): void {
    this.count += 1;
    const payload = (kind === 'broadcast' ? seen.payload : seen) as Json;
    const message = {
      id: this.count,
      time: Date.now(),
      kind,
      name: nameOf(kind, seen, this.joined?.collection ?? ''),
      payload,
    };
    this.messages = [message, ...this.messages.slice(0, MESSAGES_MAX - 1)];
    this.onChange();
  }

  /** Resolves once the node has acknowledged the message. */
  send(event: string, payload: Json): Promise<void> {
    return new Promise((resolve, reject) => {
      const body = { type: 'broadcast', event, payload };
      this.channel
        ?.push('broadcast', body)
        .receive('ok', () => resolve())
        .receive('error', ({ reason }: { reason?: string }) => reject(new Error(reason)))
        .receive('timeout', () => reject(new Error('The request to the node timed out.')));
    });
  }

  clear(): void {
    this.messages = [];
    this.onChange();
  }

  leave(): void {
    this.unfollow?.();
    this.channel?.leave();
    this.socket?.disconnect();
    this.channel = undefined;
    this.socket = undefined;
    this.set('closed');
  }

  private fail(reason: string): void {
    this.leave();
    this.reason = reason;
    this.set('failed');
  }

  private set(state: State): void {
    this.state = state;
    this.onChange();
  }
}

/** The channel of this browser tab. It stays open, and is recorded, while other pages are shown. */
export const listener = new Listener();

// Who signs in next has other rights.
subscribe(() => {
  if (key() !== null) return;
  listener.leave();
  listener.clear();
});
