/** The production readiness list, with the page that fixes each entry. */
import { linkOptions } from '@tanstack/react-router';
import type { Schemas } from '../api/request';
import type { Settings } from '../sign-in/settings';
import { plural } from '../ui/format';
import { hasFactor, nameOf, type User } from '../users/users';

/** Admins that are named; the others are counted. */
const NAMES_MAX = 5;

/** What is known; what the admin may not read, or has not arrived yet, is missing. */
export interface Facts {
  /** The signed-in admin's id. */
  self?: string | undefined;
  admins?: User[] | undefined;
  settings?: Pick<Settings, 'operators_need_factor'>;
  report?: Partial<Schemas['AdvisorReport']> | undefined;
}

const SQL_EDITOR = { action: 'Run SQL', link: linkOptions({ to: '/sql' }) };
const NODES = { action: 'Nodes', link: linkOptions({ to: '/cluster' }) };
const ADVISORS = { action: 'Advisors', link: linkOptions({ to: '/advisors' }) };

const PAGES = {
  open_objects: SQL_EDITOR,
  open_history: { action: 'Collections', link: linkOptions({ to: '/collections' }) },
  login_roles: { action: 'API keys', link: linkOptions({ to: '/keys' }) },
  dormant_access: SQL_EDITOR,
  tls: NODES,
  email: { action: 'Emails', link: linkOptions({ to: '/sign-in', search: { tab: 'mails' } }) },
  urls: { action: 'Auth settings', link: linkOptions({ to: '/sign-in' }) },
  missing_secrets: { action: 'Functions', link: linkOptions({ to: '/functions' }) },
  failing_cron_job: SQL_EDITOR,
  failing_sql_requests: SQL_EDITOR,
  backups: { action: 'Backups', link: linkOptions({ to: '/backups' }) },
  development_build: NODES,
} satisfies Record<Schemas['ReadinessKind'], unknown>;

export type ReadinessEntry = ReturnType<typeof unprotected>[number];

export function unprotected(facts: Facts) {
  // A newer node can report other kinds.
  const issues = (facts.report?.readiness ?? []).map(({ kind, title, detail }) => ({
    title,
    text: detail,
    ...(PAGES[kind] ?? ADVISORS),
  }));
  return [criticalFindings(facts), ...issues, weakAdmins(facts)].filter(
    (entry) => entry !== undefined,
  );
}

function criticalFindings({ report }: Facts) {
  const critical = report?.items?.filter(({ severity }) => severity === 'critical') ?? [];
  if (critical.length === 0) return;
  const title = `The advisors have ${plural(critical.length, 'critical finding')}`;
  return { title, text: 'Data may be exposed, or requests may fail.', ...ADVISORS };
}

/** Not part of the server's list, because only some admins may read accounts. */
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
