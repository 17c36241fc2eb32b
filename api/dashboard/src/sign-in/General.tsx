import { Button, Group, NumberInput, Stack, Switch, TagsInput, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useDraft } from '../api/drafts';
import { attempt } from '../ui/confirm';
import { DraftNotice } from '../ui/DraftNotice';
import { PasswordRules } from './PasswordRules';
import { Restrictions } from './Restrictions';
import {
  changeSettings,
  type Edit,
  type GeneralSettings,
  generalChange,
  generalOf,
  type Settings,
  settings as settingsQuery,
} from './settings';

/** Who may sign up, and what passwords and sessions are like. Only what was changed is sent. */
export function General({ settings, editable }: { settings: Settings; editable: boolean }) {
  const client = useQueryClient();
  const draft = useDraft<Edit<GeneralSettings> | null>('sign-in/general', null);
  const present = generalOf(settings);
  const { base, typed } = (editable && draft.value) || { base: present, typed: present };
  const mustConfirm = typed.require_email_confirmation ?? false;
  const hasTransport = settings.sends_mail || settings.mail_server || settings.hooks?.send_email;
  const staysUnconfirmed = !mustConfirm && !hasTransport && !typed.autoconfirm;
  const set = (change: Partial<GeneralSettings>) =>
    draft.change({ base, typed: { ...typed, ...change } });

  async function save() {
    const change = generalChange(base, typed);
    const work = async () => {
      if (Object.keys(change).length > 0) await changeSettings(change);
      await client.invalidateQueries({ queryKey: settingsQuery.queryKey });
    };
    if (await attempt(work, 'Saved', 'Could not save'))
      draft.settle(draft.value, (newer) => newer && { ...newer, base: typed });
  }

  return (
    <Stack>
      <DraftNotice draft={draft} />
      <TextInput
        label="Site URL"
        description="The URL of your app, where email links redirect to"
        value={typed.site_url}
        onChange={(event) => set({ site_url: event.currentTarget.value })}
        disabled={!editable}
      />
      <TagsInput
        label="Redirect URLs"
        description="Other allowed redirect targets after sign-in. * matches part of a name, and ** matches anything."
        value={typed.redirect_urls}
        onChange={(redirect_urls) => set({ redirect_urls })}
        disabled={!editable}
      />
      <TextInput
        label="Public URL of this cluster"
        description="The URL that clients use to reach the cluster. Email links start with it."
        placeholder="https://db.example"
        value={typed.public_url}
        onChange={(event) => set({ public_url: event.currentTarget.value })}
        disabled={!editable}
      />
      <Switch
        label="Allow sign-ups"
        checked={typed.signup}
        onChange={(event) => set({ signup: event.currentTarget.checked })}
        disabled={!editable}
      />
      <Switch
        label="Anonymous sign-ins"
        checked={typed.anonymous_users}
        onChange={(event) => set({ anonymous_users: event.currentTarget.checked })}
        disabled={!editable}
      />
      <Switch
        label="Confirm email addresses automatically"
        description={
          staysUnconfirmed && 'Without an SMTP server, new users can sign in but stay unconfirmed'
        }
        checked={typed.autoconfirm && !mustConfirm}
        onChange={(event) => set({ autoconfirm: event.currentTarget.checked })}
        disabled={!editable || mustConfirm}
      />
      <Switch
        label="Require confirmation of email changes from the old address too"
        description="Prevents an attacker with a stolen session from changing the email address."
        checked={typed.secure_email_change ?? false}
        onChange={(event) => set({ secure_email_change: event.currentTarget.checked })}
        disabled={!editable}
      />
      <Switch
        label="Require multi-factor authentication (MFA) for admins"
        description="Admins without a factor must add one before they can use the dashboard."
        checked={typed.operators_need_factor ?? false}
        onChange={(event) => set({ operators_need_factor: event.currentTarget.checked })}
        disabled={!editable}
      />
      <PasswordRules
        policy={typed.password}
        onChange={(password) => set({ password })}
        editable={editable}
      />
      <Group grow align="flex-end">
        <NumberInput
          label="Access token lifetime"
          suffix=" min"
          min={1}
          max={1_440}
          value={typed.access_token_seconds / 60}
          onChange={(to) => set({ access_token_seconds: Math.round(Number(to) * 60) })}
          disabled={!editable}
        />
        <NumberInput
          label="Session inactivity timeout"
          suffix=" days"
          min={1}
          value={typed.session_idle_days}
          onChange={(to) => set({ session_idle_days: Number(to) })}
          disabled={!editable}
        />
      </Group>
      <Restrictions settings={typed} onChange={set} editable={editable} />
      {editable && (
        <Group>
          <Button onClick={save}>Save</Button>
        </Group>
      )}
    </Stack>
  );
}
