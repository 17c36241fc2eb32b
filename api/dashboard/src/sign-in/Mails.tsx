import { Stack } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import type { JsonObject } from '../api/json';
import { attempt } from '../ui/confirm';
import { MailServerForm } from './MailServer';
import { MailTemplates } from './MailTemplates';
import { changeSettings, type Settings, settings as settingsQuery } from './settings';

/** The mail server, and what mails say. */
export function Mails({ settings, editable }: { settings: Settings; editable: boolean }) {
  const client = useQueryClient();
  const save = (change: JsonObject, message = 'Saved') =>
    attempt(
      async () => {
        await changeSettings(change);
        await client.invalidateQueries({ queryKey: settingsQuery.queryKey });
      },
      message,
      'Could not save',
    );
  return (
    <Stack>
      <MailServerForm settings={settings} editable={editable} onSave={save} />
      <MailTemplates settings={settings} editable={editable} onSave={save} />
    </Stack>
  );
}
