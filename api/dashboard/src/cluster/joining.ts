/** A node that is to join the cluster: where it will run, and the commands that bring it there. */
import type { Node } from '../api/queries';
import { bytes, plural } from '../ui/format';
import { quoted } from '../ui/snippets';

/** What is asked about the new node. */
export interface NewNode {
  /** The name or address of its machine. */
  host: string;
  httpPort: number;
  peerPort: number;
  /** Where it keeps its data. */
  dir: string;
  /** It only serves reads. */
  learner: boolean;
  /** Its certificate comes from a CA that was not made by `aerodb cert`. */
  otherCa: boolean;
}

const CERTIFICATES = '/etc/aerodb/certs';
const JOIN_TOKEN = '/etc/aerodb/join-token';
const DATA = '/var/lib/aerodb';

/** Whether nodes know each other by certificates. Without them all run on one machine. */
export const isSecure = (nodes: Node[]): boolean =>
  nodes.some((node) => node.certificate_expires_ms != null);

export const isLoopback = (host: string): boolean => /^(127\.|::1$)/.test(host);

/** The folder that is proposed: nodes on one machine need one each. */
export const folderFor = (nodes: Node[]): string =>
  isSecure(nodes) ? DATA : `./aerodb-node-${Math.max(0, ...nodes.map(({ id }) => id)) + 1}`;

/** The host and port of `host:port`; an IPv6 address loses its brackets. */
function split(address: string): [string, number] {
  const colon = address.lastIndexOf(':');
  return [address.slice(0, colon).replace(/^\[|\]$/g, ''), Number(address.slice(colon + 1))];
}

const joined = (host: string, port: number): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;

/** The name or address that was typed, as certificates have it; undefined if it is neither. */
function hostOf(typed: string): string | undefined {
  const bare = typed.trim().replace(/^\[(.*)\]$/, '$1');
  if (!/^[^\s/?#@%\\]+$/.test(bare)) return undefined;
  const url = `http://${bare.includes(':') ? `[${bare}]` : bare}`;
  if (!URL.canParse(url)) return undefined;
  const host = new URL(url).hostname.replace(/^\[|\]$/g, '');
  // Nobody reaches a machine at 0.0.0.0.
  if (!/^\w[\w.-]*$|:/.test(host) || /^0\.|^::$/.test(host)) return undefined;
  return host === 'localhost' ? '127.0.0.1' : host;
}

/** Why a node cannot join at the address that was typed, and what to type; undefined if it can. */
export function refusal(typed: string, nodes: Node[]): string | undefined {
  const host = hostOf(typed);
  if (!host) {
    const hasPort = /^[^:]+:\d+$/.test(typed.trim()) && hostOf(typed.trim().replace(/:\d+$/, ''));
    return hasPort
      ? 'Enter the host name or IP address without a port.'
      : 'Enter a host name or IP address, such as db4 or 10.0.0.4.';
  }
  if (isLoopback(host)) return undefined;
  if (!isSecure(nodes))
    return 'This cluster has no peer certificates, so all nodes must run on one machine. Enter 127.0.0.1.';
  const there = nodes.find(
    ({ peer_addr, state }) => split(peer_addr)[0] === host && state !== 'unreachable',
  );
  return there && `Node ${there.id} already runs on ${host}. Enter the address of another machine.`;
}

/** The new node at the address that was typed, with ports that no node there uses. */
export function newNode(
  typed: string,
  nodes: Node[],
  rest: Pick<NewNode, 'dir' | 'learner' | 'otherCa'>,
): NewNode {
  const host = hostOf(typed) ?? '';
  const used = new Set<number>();
  for (const { http_addr, peer_addr, state } of nodes) {
    // A node that is gone for good leaves its place to the new one.
    if (state === 'unreachable' && !isLoopback(host)) continue;
    for (const [at, port] of [split(http_addr), split(peer_addr)]) if (at === host) used.add(port);
  }
  const free = (address: string | undefined, usual: number) => {
    let port = address ? split(address)[1] : usual;
    while (used.has(port)) port += 1;
    used.add(port);
    return port;
  };
  const [first] = nodes;
  return {
    host,
    httpPort: free(first?.http_addr, 7400),
    peerPort: free(first?.peer_addr, 7500),
    ...rest,
  };
}

/** The same after a reload: the URL may come from anybody. */
export function fromSearch(search: Record<string, string | undefined>): NewNode | undefined {
  const host = hostOf(search.host ?? '');
  const [httpPort = 0, peerPort = 0] = (search.ports ?? '').split(/\D+/).map(Number);
  if (!host || !httpPort || !peerPort || !search.dir) return undefined;
  const { dir, learner, ca } = search;
  return { host, httpPort, peerPort, dir, learner: learner === 'yes', otherCa: ca === 'other' };
}

export const toSearch = ({ host, httpPort, peerPort, dir, learner, otherCa }: NewNode) => ({
  host,
  ports: `${httpPort} ${peerPort}`,
  dir,
  learner: learner ? 'yes' : undefined,
  ca: otherCa ? 'other' : undefined,
});

/** For the machine that has `ca.key`: the certificate, and its way to the new machine. */
export function certificateCommands({ host }: NewNode): string {
  const to = host.includes(':') ? `[${host}]` : host;
  return [
    `aerodb cert node ${quoted(host)}`,
    `scp -p ${quoted(`aerodb-certs/${host}/`)}* ${quoted(`root@${to}:${CERTIFICATES}/`)}`,
  ].join('\n');
}

/** Where the new node reads its copy of the Vault key; undefined if the cluster has none. */
export function vaultKeyFile({ dir }: NewNode, nodes: Node[]): string | undefined {
  if (!nodes.some((node) => node.has_vault_key)) return undefined;
  return `${isSecure(nodes) ? CERTIFICATES : dir}/vault-key`;
}

/** For the new machine: starts the node, which joins the members that are up. */
export function joinCommand(node: NewNode, nodes: Node[]): string {
  const { host, httpPort, peerPort, dir, learner, otherCa } = node;
  const members = nodes.filter(
    ({ state, peer_addr }) => state !== 'unreachable' && peer_addr !== peerAddress(node),
  );
  // The certificate tells the others its name; an address of IPv6 stands for itself.
  const listens = isLoopback(host) || host.includes(':') ? host : '0.0.0.0';
  const speaksHttps = nodes.some(({ https_certificate_expires_ms: expires }) => expires != null);
  const words = [
    'aerodb server',
    `--join ${quoted(members.map(({ peer_addr }) => peer_addr).join(','))}`,
    `--data-dir ${quoted(dir)}`,
    `--http-addr ${quoted(joined(listens, httpPort))}`,
    `--peer-addr ${quoted(joined(listens, peerPort))}`,
  ];
  if (isSecure(nodes)) words.push(`--cert-dir ${CERTIFICATES}`);
  if (speaksHttps)
    words.push(`--https-cert ${CERTIFICATES}/node.crt`, `--https-key ${CERTIFICATES}/node.key`);
  if (isSecure(nodes) && otherCa) words.push(`--join-token-file ${JOIN_TOKEN}`);
  // With the flag, a node whose key was not copied refuses to start.
  const keyFile = vaultKeyFile(node, nodes);
  if (keyFile) words.push(`--vault-key-file ${quoted(keyFile)}`);
  if (learner) words.push('--learner');
  return words.join(' \\\n  ');
}

/** Where the others will find it. */
export const peerAddress = ({ host, peerPort }: NewNode): string => joined(host, peerPort);

export interface Progress {
  done: boolean;
  text: string;
}

/** How far the new node is. */
export function progress(wanted: NewNode, nodes: Node[]): Progress {
  const address = peerAddress(wanted);
  const node = nodes.findLast(({ peer_addr }) => peer_addr === address);
  if (!node) return { done: false, text: `No node has joined at ${address} yet.` };
  const name = `Node ${node.id}`;
  if (node.state === 'unreachable')
    return { done: false, text: `${name} is unreachable. Check its log.` };
  if (node.role !== 'learner') return { done: true, text: `${name} has joined as a voter.` };
  const { snapshot_transfer: transfer, lag, state } = node;
  if (transfer) {
    const sent = `${bytes(transfer.sent_bytes)} of ${bytes(transfer.total_bytes)}`;
    return { done: false, text: `${name} is receiving a snapshot: ${sent}.` };
  }
  if (wanted.learner && state === 'healthy')
    return { done: true, text: `${name} has joined as a read replica.` };
  const left = lag.entries
    ? `is catching up: ${plural(lag.entries, 'entry', 'entries')} to go`
    : 'has caught up, and becomes a voter when all voters can reach it';
  return { done: false, text: `${name} ${left}.` };
}
