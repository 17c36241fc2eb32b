/** The mails that an app sends, and what a new text of each begins with. */
import type { Template } from './settings';

export interface Letter {
  kind: string;
  label: string;
  /** It has a link and a code; others only tell something. */
  hasLink: boolean;
}

/** Sent only once somebody has written it. */
export const WELCOME = 'welcome';

export const LETTERS: Letter[] = [
  { kind: 'signup', label: 'Confirm sign-up', hasLink: true },
  { kind: WELCOME, label: 'Welcome', hasLink: false },
  { kind: 'invite', label: 'Invitation', hasLink: true },
  { kind: 'magiclink', label: 'Magic link or one-time code', hasLink: true },
  { kind: 'recovery', label: 'Reset password', hasLink: true },
  { kind: 'email_change', label: 'Confirm email change', hasLink: true },
  { kind: 'email_change_current', label: 'Approve change from the current address', hasLink: true },
  { kind: 'reauthentication', label: 'Reauthentication code', hasLink: true },
  { kind: 'password_changed', label: 'Password changed', hasLink: false },
  { kind: 'email_changed', label: 'Email address changed', hasLink: false },
  { kind: 'phone_changed', label: 'Phone number changed', hasLink: false },
  { kind: 'factors_changed', label: 'MFA factor added or removed', hasLink: false },
  { kind: 'passkeys_changed', label: 'Passkey added or removed', hasLink: false },
  { kind: 'session_stolen', label: 'Signed out after refresh token reuse', hasLink: false },
];

/** What a template may name. */
export const variables = ({ hasLink }: Letter): string =>
  hasLink
    ? '{{ .ConfirmationURL }}, {{ .Token }} (a code), {{ .Email }}, {{ .SiteURL }}'
    : '{{ .Email }}, {{ .SiteURL }}';

/** A text to begin with. */
export function starter(letter: Letter): Template {
  if (letter.kind === WELCOME)
    return {
      subject: 'Welcome',
      text: 'Hello,\n\nYour account at {{ .SiteURL }} is ready.\n',
      html: '<p>Hello,</p>\n<p>Your account at <a href="{{ .SiteURL }}">{{ .SiteURL }}</a> is ready.</p>\n',
    };
  if (!letter.hasLink)
    return {
      subject: letter.label,
      text: `${letter.label} for your account at {{ .SiteURL }}.\n`,
      html: `<p>${letter.label} for your account at {{ .SiteURL }}.</p>\n`,
    };
  return {
    subject: 'Hello from {{ .SiteURL }}',
    text: 'Follow this link:\n\n{{ .ConfirmationURL }}\n',
    html: '<p>Follow this link: <a href="{{ .ConfirmationURL }}">Continue</a></p>\n',
  };
}
