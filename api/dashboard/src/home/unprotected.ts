/** What leaves the cluster open to loss or theft, each with the page that mends it. */
import { linkOptions } from '@tanstack/react-router';
import type { Schemas } from '../api/request';
import type { Settings } from '../sign-in/settings';
import { duration } from '../ui/format';
import { hasFactor, nameOf, type User } from '../users/users';

const BACKUP_AGE_MAX_MS = 7 * 86_400_000;
/** Admins that are named; the others are counted. */
const NAMES_MAX = 5;

/** What is known; what the admin may not read, or has not arrived yet, is missing. */
export interface Facts {
  /** Where the page was opened. */
  page: Pick<Location, 'protocol' | 'hostname'>;
  now: number;
  /** The signed-in admin's id. */
  self?: string | undefined;
  admins?: User[] | undefined;
  settings?: Pick<
    Settings,
    'signup' | 'autoconfirm' | 'sends_mail' | 'site_url' | 'operators_need_factor'
  >;
  backups?: Schemas['Backups'] | undefined;
}

export const isLocal = (hostname: string): boolean =>
  ['localhost', '127.0.0.1', '[::1]'].includes(hostname);

function siteIsLocal(url: string): boolean {
  return URL.canParse(url) && isLocal(new URL(url).hostname);
}

export function unprotected(facts: Facts) {
  return [plainHttp(facts), weakAdmins(facts), oldBackup(facts), unprovenAddresses(facts)].filter(
    (entry) => entry !== undefined,
  );
}

function plainHttp({ page }: Facts) {
  if (page.protocol !== 'http:' || isLocal(page.hostname)) return;
  return {
    title: 'This page was served over plain HTTP',
    text: 'Passwords and keys can be intercepted in transit. Set https_cert and https_key on each node, then restart the nodes one at a time.',
    action: 'Nodes',
    link: linkOptions({ to: '/cluster' }),
  };
}

function weakAdmins({ admins = [], self, settings }: Facts) {
  const weak = admins.filter((admin) => !hasFactor(admin));
  if (weak.length === 0) return;
  const names = weak.slice(0, NAMES_MAX).map(nameOf).join(', ');
  const more = weak.length > NAMES_MAX ? ` and ${weak.length - NAMES_MAX} more` : '';
  const entry = {
    title: 'Admins without multi-factor authentication',
    text: `A stolen password is enough to sign in as ${names}${more}.`,
  };
  if (weak.some(({ id }) => id === self))
    return { ...entry, action: 'Set up MFA', link: linkOptions({ to: '/second-factor' }) };
  if (settings && !settings.operators_need_factor)
    return { ...entry, action: 'Require MFA', link: linkOptions({ to: '/sign-in' }) };
  const link = linkOptions({ to: '/users', search: { role: 'admin' } });
  return { ...entry, action: 'Admins', link };
}

function oldBackup({ backups, now }: Facts) {
  if (!backups) return;
  const age = backups.last ? now - backups.last.time_ms : Number.POSITIVE_INFINITY;
  if (age <= BACKUP_AGE_MAX_MS) return;
  return {
    title: backups.last ? `The last backup is ${duration(age)} old` : 'No backups yet',
    text: 'Replication does not protect against accidental deletion, a stolen key or the loss of a site.',
    action: 'Create a backup',
    link: linkOptions({ to: '/backups' }),
  };
}

function unprovenAddresses({ settings }: Facts) {
  if (!settings?.signup || siteIsLocal(settings.site_url)) return;
  const entry = {
    title: 'Email addresses are not verified',
    text: 'Sign-ups are enabled, and anyone can sign up with an email address that they do not own.',
  };
  if (!settings.sends_mail) {
    const link = linkOptions({ to: '/sign-in', search: { tab: 'mails' } });
    return { ...entry, action: 'Set up an SMTP server', link };
  }
  if (!settings.autoconfirm) return;
  return { ...entry, action: 'Require confirmation', link: linkOptions({ to: '/sign-in' }) };
}
