/** Who is connected, and to what: over all nodes. */
import { infiniteQueryOptions, queryOptions } from '@tanstack/react-query';
import type { Json } from '../api/json';
import { exchange, read, step, url } from '../api/request';

/** The changes that a channel follows, as its client has asked for them. */
export interface Binding {
  event?: string;
  table?: string;
  filter?: string;
}

export interface Connection {
  id: string;
  address: string;
  user_agent: string | null;
  since: string;
  user: string;
  role: string;
  messages_sent: number;
  channels: {
    topic: string;
    private: boolean;
    user: string;
    role: string;
    changes: Binding[];
  }[];
}

export interface Channel {
  topic: string;
  private: boolean;
  members: number;
  present: number;
}

interface Answers<T> {
  items: T[];
  /** How many there are in all. */
  count?: number;
  /** Nodes that did not answer. */
  unanswered?: number[];
}

export const CONNECTIONS = '/admin/realtime/connections';
/** Connections that are read at once. */
const CONNECTIONS_MAX = 1_000;

/** The connections of these users, if some are named, and of a channel. */
export const connections = (users: string[] | undefined, topic: string | undefined) =>
  queryOptions({
    queryKey: ['realtime', 'connections', users, topic],
    queryFn: ({ signal }) => {
      const search = { user: users?.join(','), topic, limit: CONNECTIONS_MAX };
      return read<Answers<Connection>>(url(CONNECTIONS, search), signal);
    },
    refetchInterval: 3_000,
  });

const USER = 'user ';

/** The id of a signed-in user; undefined for keys and visitors. */
export const userOf = (caller: string): string | undefined =>
  caller.startsWith(USER) ? caller.slice(USER.length) : undefined;

/** The user of a connection. Apps open it with their own key, and users come with a channel. */
export const callerOf = ({ user, role, channels }: Connection): { user: string; role: string } =>
  userOf(user) ? { user, role } : (channels.find((one) => userOf(one.user)) ?? { user, role });

/** What a channel follows, in words. */
export const bindingText = ({ event = '*', table = '*', filter }: Binding): string =>
  [
    event === '*' ? 'all changes' : `${event.toLowerCase()}s`,
    table === '*' ? 'in all collections' : `in ${table}`,
    filter && `where ${filter}`,
  ]
    .filter(Boolean)
    .join(' ');

export const channels = queryOptions({
  queryKey: ['realtime', 'channels'],
  queryFn: ({ signal }) => read<Answers<Channel>>('/admin/realtime/channels', signal),
  refetchInterval: 3_000,
});

export const presence = (topic: string, isPrivate: boolean) =>
  queryOptions({
    queryKey: ['realtime', 'channels', topic, isPrivate],
    queryFn: ({ signal }) =>
      exchange<{ presence: Record<string, { metas: Json[] }> }>(
        'GET',
        url(`/admin/realtime/channels/${step(topic)}`, { private: isPrivate ? 'true' : undefined }),
        undefined,
        {},
        signal,
      ),
    refetchInterval: 3_000,
  });

export interface Topic {
  id: string;
  keep_seconds: number;
}

export const topics = queryOptions({
  queryKey: ['realtime', 'topics'],
  queryFn: ({ signal }) => read<Answers<Topic>>('/admin/realtime/topics', signal),
});

export interface Kept {
  id: string;
  topic: string;
  event: string;
  payload: Json;
  _created_at?: string;
}

const EVENTS = '/admin/realtime/events';

/** Conditions for stored messages. */
export interface MessageSearch {
  topic: string;
  event: string;
  /** JSON, such as `{"payload.order":"o1"}`. */
  filter: string;
}

export const events = (search: MessageSearch) =>
  infiniteQueryOptions({
    queryKey: ['realtime', 'events', search],
    queryFn: ({ signal, pageParam }) => {
      const from = url(EVENTS, { ...search, cursor: pageParam });
      return exchange<Answers<Kept> & { next_cursor: string | null }>(
        'GET',
        from,
        undefined,
        {},
        signal,
      );
    },
    initialPageParam: undefined as string | undefined,
    getNextPageParam: ({ next_cursor }) => next_cursor ?? undefined,
  });

export const unanswered = (answers: Answers<unknown> | undefined): string =>
  answers?.unanswered?.length ? `Node ${answers.unanswered.join(', ')} did not respond.` : '';
