/** The mail server in fields, and as the URL in which the cluster stores it. */
import { isLoopback } from '../api/loopback';
import { type Schemas, write } from '../api/request';

export type Encryption = 'tls' | 'starttls' | 'none';

export interface MailServer {
  /** Mails are kept in the cluster and not sent. */
  isKept: boolean;
  host: string;
  /** Empty: the usual one of the encryption. */
  port: string;
  encryption: Encryption;
  user: string;
  /** Empty: the one that is stored. */
  password: string;
}

const KEEP = 'keep:';
/** What the mail server uses where no port is named. */
export const PORTS: Record<Encryption, string> = { tls: '465', starttls: '587', none: '25' };

function encryptionOf(url: URL): Encryption {
  if (url.protocol === 'smtps:') return 'tls';
  const choice = url.searchParams.get('tls');
  // With a password the cluster insists on TLS, but for a server on its own machine.
  const isSafe =
    choice === null ? url.username !== '' && !isLoopback(url.hostname) : choice !== 'none';
  return isSafe ? 'starttls' : 'none';
}

/** The fields of a stored URL, which comes without its password. */
export function fromUrl(text: string | null | undefined): MailServer {
  const url = text && text !== KEEP && URL.canParse(text) ? new URL(text) : undefined;
  return {
    isKept: text === KEEP,
    host: url?.hostname ?? '',
    port: url?.port ?? '',
    encryption: url ? encryptionOf(url) : 'tls',
    user: decodeURIComponent(url?.username ?? ''),
    password: '',
  };
}

/** The URL of the fields; `stored` is the one that they came from. */
export function toUrl(server: MailServer, stored?: string | null): string {
  if (server.isKept) return KEEP;
  const host = server.host.trim();
  if (!host) return '';
  // The stored password stays for a user that is written as before.
  const former = stored && URL.canParse(stored) ? new URL(stored).username : '';
  const isFormer = decodeURIComponent(former) === server.user;
  const user = isFormer ? former : encodeURIComponent(server.user);
  const password = server.password && `:${encodeURIComponent(server.password)}`;
  const port = server.port.trim() || PORTS[server.encryption];
  const [scheme, choice] = {
    tls: ['smtps', ''],
    starttls: ['smtp', '?tls=required'],
    none: ['smtp', '?tls=none'],
  }[server.encryption] as [string, string];
  return `${scheme}://${user ? `${user}${password}@` : ''}${host}:${port}${choice}`;
}

export type Trial = Schemas['TrialMailResult'];

/** Sends a mail at once, by a server that need not be saved yet. */
export const tryServer = async (to: string, smtp_url: string, mail_sender: string) =>
  (await write<Trial>('POST', '/admin/mails', { to, smtp_url, mail_sender })).value;
