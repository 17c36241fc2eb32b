/** How users sign in to the app. */
import { queryOptions } from '@tanstack/react-query';
import type { JsonObject } from '../api/json';
import { read, type Schemas, write } from '../api/request';
import { passwordChange } from './passwords';

const PATH = '/admin/settings/auth';

export type Settings = Schemas['AuthSettings'] & {
  sends_mail: boolean;
  /** Missing where it is off, as is the next one. */
  secure_email_change?: boolean;
  operators_need_factor?: boolean;
  /** The URL without its password; null without one. */
  mail_server: string | null;
};
export type Template = Schemas['Template'];

export const settings = queryOptions({
  queryKey: ['sign-in settings'],
  queryFn: ({ signal }) => read<Settings>(PATH, signal),
});

/** Changes what `change` names; null takes a provider or a template away. */
export const changeSettings = (change: JsonObject) => write('PATCH', PATH, change);

/** An edit with what it began with: what has changed elsewhere since then stays. */
export interface Edit<T> {
  base: T;
  typed: T;
}

/** Settings on the page “Auth settings”. None of them is a secret. */
const GENERAL = [
  'site_url',
  'redirect_urls',
  'public_url',
  'signup',
  'anonymous_users',
  'autoconfirm',
  'password',
  'access_token_seconds',
  'session_idle_days',
  'secure_email_change',
  'operators_need_factor',
  'require_email_confirmation',
  'disable_email_sign_in',
  'disable_manual_linking',
  'disable_mfa_enrollment',
  'session_idle_seconds',
  'session_max_seconds',
] as const;
export type GeneralSettings = Pick<Settings, (typeof GENERAL)[number]>;

export const generalOf = (settings: Settings): GeneralSettings =>
  Object.fromEntries(GENERAL.map((name) => [name, settings[name]])) as GeneralSettings;

/** What turns the settings from `base` into those that were typed. */
export function generalChange(base: GeneralSettings, typed: GeneralSettings): JsonObject {
  const isChanged = (name: (typeof GENERAL)[number]) =>
    JSON.stringify(base[name]) !== JSON.stringify(typed[name]);
  const change = { ...typed, password: passwordChange(base.password, typed.password) };
  return Object.fromEntries(GENERAL.filter(isChanged).map((name) => [name, change[name]]));
}

export interface Mail {
  id: string;
  time: string;
  to: string;
  subject: string;
  text: string;
  html: string;
}

export const mails = queryOptions({
  queryKey: ['mails'],
  queryFn: async ({ signal }) => (await read<{ items: Mail[] }>('/admin/mails', signal)).items,
  refetchInterval: 3_000,
});

const EXAMPLE: Record<string, string> = {
  ConfirmationURL: 'https://db.example/auth/v1/verify?token=…',
  Token: '123456',
  TokenHash: 'a1b2c3',
  Email: 'ada@example.com',
  SiteURL: 'https://app.example',
};

const escaped = (text: string) => text.replaceAll(/[&<>"']/g, (one) => `&#${one.codePointAt(0)};`);

/** A template with values in its places, as the mail has it. */
export function filled(template: string, isHtml: boolean): string {
  return template.replaceAll(/\{\{\s*\.?(\w+)\s*\}\}/g, (_, name: string) => {
    const value = EXAMPLE[name] ?? '';
    return isHtml ? escaped(value) : value;
  });
}
