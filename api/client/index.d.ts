export interface AnyNodeOptions {
  /** Sends each request; the global `fetch` by default. */
  fetch?: typeof globalThis.fetch
  /** Opens each WebSocket; the global `WebSocket` by default. */
  WebSocket?: { new (url: string, protocols?: string | string[]): any }
  /**
   * How long one node may take for a request that can be repeated, milliseconds; 10,000 by default.
   * A node that also ignores health checks is left after about two seconds.
   */
  attemptMs?: number
  /** How long all attempts may take together, milliseconds. */
  totalMs?: number
  /**
   * The interval between heartbeats on a realtime socket, milliseconds; 1,000 by default. A longer
   * one saves battery and delays failover.
   */
  heartbeatMs?: number
}

/** Sends requests to any node, and opens WebSockets to any node: a `fetch` and a `WebSocket`. */
export interface AnyNode {
  (input: RequestInfo | URL, init?: RequestInit): Promise<Response>
  new (url: string | URL, protocols?: string | string[]): WebSocket
}

/** Makes a `fetch`, which is also a `WebSocket`, that uses any of the nodes at `urls`. */
export function anyNode(urls: string[], options?: AnyNodeOptions): AnyNode
