import { Group, NumberInput, Switch } from '@mantine/core';
import type { GeneralSettings } from './settings';

const TIMEOUTS = [
  { name: 'session_max_seconds', label: 'Maximum session length' },
  { name: 'session_idle_seconds', label: 'Shorter inactivity timeout' },
] as const;

const SWITCHES = [
  {
    name: 'require_email_confirmation',
    label: 'Always require email confirmation',
    description: 'Email sign-ups fail while emails cannot be sent.',
  },
  {
    name: 'disable_email_sign_in',
    label: 'Disable email sign-up and sign-in',
    description: 'Admins can still sign in to the dashboard.',
  },
  {
    name: 'disable_manual_linking',
    label: 'Disable manual identity linking',
    description: 'Users cannot link or unlink identities themselves.',
  },
  {
    name: 'disable_mfa_enrollment',
    label: 'Disable MFA enrollment',
    description: 'Existing factors still work, and admins can still enroll.',
  },
] as const;

interface Props {
  settings: GeneralSettings;
  onChange: (change: Partial<GeneralSettings>) => void;
  editable: boolean;
}

/** Optional limits on sessions and sign-in methods. The API omits those that are off. */
export function Restrictions({ settings, onChange, editable }: Props) {
  return (
    <>
      <Group grow align="flex-end">
        {TIMEOUTS.map(({ name, label }) => (
          <NumberInput
            key={name}
            label={label}
            placeholder="None"
            suffix=" s"
            min={1}
            allowDecimal={false}
            value={settings[name] ?? ''}
            onChange={(to) => onChange({ [name]: to === '' ? null : Number(to) })}
            disabled={!editable}
          />
        ))}
      </Group>
      {SWITCHES.map(({ name, label, description }) => (
        <Switch
          key={name}
          label={label}
          description={description}
          checked={settings[name] ?? false}
          onChange={(event) => onChange({ [name]: event.currentTarget.checked })}
          disabled={!editable}
        />
      ))}
    </>
  );
}
