/** A document: its id, and fields of your own. */
export interface OfflineDocument {
  id: string
}

/** The part of supabase-js that is used. */
export interface OfflineClient {
  auth: {
    getSession(): Promise<{ data: { session: { user: { id: string } } | null } }>
    onAuthStateChange(heard: (event: string, session: unknown) => void): { data: { subscription: { unsubscribe(): void } } }
  }
}

/** Both sides have changed the same fields of a document. */
export interface Conflict<T> {
  id: string
  /** The fields that both have changed; none if one side has deleted the document. */
  fields: string[]
  /** The document as this client has it; null: deleted. */
  mine: T | null
  /** The document as the server has it; null: deleted, or hidden from the user now. */
  theirs: T | null
  /** When this client changed it, milliseconds since 1970. */
  changedAt: number
}

/** Something of this client did not become what the server has. It is kept until it is settled. */
export interface Problem<T> {
  number: number
  /** `conflict`: one version lost. `refused`: the server did not take a change. */
  kind: 'conflict' | 'refused'
  id: string
  fields: string[]
  mine: T | null
  theirs: T | null
  /** Of a conflict: which version holds now. */
  kept?: 'mine' | 'theirs'
  /** Why the server rejected a change. For a version lost in a restore, `code` is `server_restored`. */
  reason?: { code: string; detail: string; status: number; errors?: { path: string; message: string }[] }
}

export interface OfflineOptions<T> {
  /** Only documents that match, in the language of `GET /api/{collection}?filter=`. */
  filter?: Record<string, unknown>
  /** Decides conflicts; without it the newer version wins. */
  resolve?: (conflict: Conflict<T>) => 'mine' | 'theirs'
  /** How often to ask for changes that no message announced, milliseconds; 30,000 by default. */
  pollMs?: number
}

export interface OfflineStatus {
  /**
   * `failed` says why in `message`, and goes on by itself where that can help. `signed-out`: the
   * copy waits until its user signs in again.
   */
  state: 'waiting' | 'syncing' | 'synced' | 'offline' | 'signed-out' | 'failed'
  /** Changes that the server does not have yet. */
  unsent: number
  /** The first copy is complete. */
  isComplete: boolean
  message?: string
}

export interface ListOptions<T> {
  where?: (document: T) => boolean
  /** A field to sort by; by id without. */
  order?: keyof T & string
  descending?: boolean
}

/** Changes of one document or several; each returns at once. */
export interface ChangeSet<T extends OfflineDocument> {
  /** Without an `id`, one is made. Returns the id. */
  insert(document: Omit<T, 'id'> & { id?: string }): string
  /** Changes the fields that differ from the version that was read; `undefined` removes one. */
  update(id: string, fields: Partial<Omit<T, 'id'>>): void
  delete(id: string): void
}

/** A local copy of a collection that can be read and written offline. All tabs share it. */
export interface OfflineCollection<T extends OfflineDocument> {
  get(id: string): Promise<T | undefined>
  list(options?: ListOptions<T>): Promise<T[]>
  /** Calls `show` now and after each change, in this tab or elsewhere. Returns how to stop. */
  watch(show: (documents: T[]) => void, options?: ListOptions<T>): () => void
  insert(document: Omit<T, 'id'> & { id?: string }): Promise<string>
  update(id: string, fields: Partial<Omit<T, 'id'>>): Promise<void>
  delete(id: string): Promise<void>
  /** Changes that all happen at the server, or none. */
  change(work: (changes: ChangeSet<T>) => void): Promise<void>
  /** Conflicts and refused changes that are not settled. */
  problems(): Promise<Problem<T>[]>
  /** Without it, refused changes are written to the console. */
  watchProblems(show: (problems: Problem<T>[]) => void): () => void
  /** The app has taken what it needs of a problem: it is forgotten. */
  settle(number: number): Promise<void>
  status(): Promise<OfflineStatus>
  /** Without it, the reason of a failed exchange is written to the console. */
  watchStatus(show: (status: OfflineStatus) => void): () => void
  /** Exchanges changes now; fails if that is not possible. */
  sync(): Promise<void>
  /** Stops; the copy stays. */
  close(): void
  /** Deletes the copy, as at a sign-out. Fails while there are unsent changes, unless `force`. */
  clear(options?: { force?: boolean }): Promise<void>
}

/** Opens the copy of `collection` that belongs to the signed-in user. */
export function offline<T extends OfflineDocument = OfflineDocument & Record<string, unknown>>(
  supabase: OfflineClient,
  collection: string,
  options?: OfflineOptions<T>,
): Promise<OfflineCollection<T>>

/** Returns the ID of the signed-in user, or null if there is none. It also works offline. */
export function signedInUser(supabase: OfflineClient): Promise<string | null>
