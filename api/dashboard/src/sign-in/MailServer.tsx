import {
  Alert,
  Button,
  Group,
  PasswordInput,
  Select,
  SimpleGrid,
  Stack,
  Switch,
  Text,
  TextInput,
  Title,
} from '@mantine/core';
import { useState } from 'react';
import { useAccount } from '../api/account';
import { useDraft } from '../api/drafts';
import type { JsonObject } from '../api/json';
import { DraftNotice } from '../ui/DraftNotice';
import { Failure } from '../ui/Failure';
import { useLeaveGuard } from '../ui/leaveGuard';
import {
  type Encryption,
  fromUrl,
  type MailServer,
  PORTS,
  type Trial,
  toUrl,
  tryServer,
} from './server';
import type { Edit, Settings } from './settings';

const ENCRYPTIONS: { value: Encryption; label: string }[] = [
  { value: 'tls', label: 'TLS' },
  { value: 'starttls', label: 'STARTTLS' },
  { value: 'none', label: 'None (private networks only)' },
];

/** What is missing before mails are sent; nothing if they are. */
function missing({ sends_mail, mail_sender, public_url, mail_server }: Settings): string {
  if (sends_mail) return 'Email delivery is enabled. Failed deliveries are retried for two days.';
  const parts = [
    mail_server ? '' : 'SMTP server',
    mail_sender ? '' : 'sender',
    public_url ? '' : 'public URL (in “Auth settings”)',
  ].filter(Boolean);
  return `Email delivery is not configured. Missing: ${parts.join(', ')}.`;
}

/** What a draft keeps of the form: all but the password. */
interface MailFields {
  sender: string;
  server: Omit<MailServer, 'password'>;
}

function fieldsOf({ mail_sender, mail_server }: Settings): MailFields {
  const { password: _, ...server } = fromUrl(mail_server);
  return { sender: mail_sender, server };
}

/** The mail server in fields of its own, and a mail that tries it before it is saved. */
export function MailServerForm(props: {
  settings: Settings;
  editable: boolean;
  onSave: (change: JsonObject) => Promise<boolean>;
}) {
  const { settings, editable, onSave } = props;
  const stored = settings.mail_server;
  const draft = useDraft<Edit<MailFields> | null>('sign-in/mail server', null);
  const [password, setPassword] = useState('');
  useLeaveGuard(password !== '');
  const present = fieldsOf(settings);
  const { base, typed } = (editable && draft.value) || { base: present, typed: present };
  const { sender, server } = typed;
  const change = (to: Partial<MailFields>) => draft.change({ base, typed: { ...typed, ...to } });
  const set = (to: Partial<MailFields['server']>) => change({ server: { ...server, ...to } });
  const urlOf = (fields: MailFields, secret = '') =>
    toUrl({ ...fields.server, password: secret }, stored);
  const url = urlOf(typed, password);
  const hasPassword = Boolean(stored) && server.user !== '' && server.user === fromUrl(stored).user;

  async function save() {
    // What is as before may have changed elsewhere.
    const isSaved = await onSave({
      ...(sender === base.sender ? {} : { mail_sender: sender.trim() }),
      ...(url && url !== urlOf(base) ? { smtp_url: url } : {}),
    });
    if (!isSaved) return;
    setPassword((newer) => (newer === password ? '' : newer));
    draft.settle(draft.value, (newer) => newer && { ...newer, base: typed });
  }

  return (
    <Stack className="card" p="sm" gap="sm" component="section">
      <Title order={2}>SMTP server</Title>
      <Text size="sm">{missing(settings)}</Text>
      <DraftNotice draft={draft} />
      <Switch
        label="Capture emails instead of sending them (for development)"
        checked={server.isKept}
        onChange={(event) => set({ isKept: event.currentTarget.checked })}
        disabled={!editable}
      />
      {!server.isKept && (
        <SimpleGrid cols={{ base: 1, sm: 3 }} spacing="sm">
          <TextInput
            label="Host"
            placeholder="smtp.example.com"
            value={server.host}
            onChange={(event) => set({ host: event.currentTarget.value })}
            disabled={!editable}
          />
          <Select
            label="Encryption"
            data={ENCRYPTIONS}
            value={server.encryption}
            onChange={(to) => set({ encryption: (to as Encryption | null) ?? 'tls' })}
            allowDeselect={false}
            disabled={!editable}
          />
          <TextInput
            label="Port"
            placeholder={PORTS[server.encryption]}
            inputMode="numeric"
            value={server.port}
            onChange={(event) => set({ port: event.currentTarget.value.replaceAll(/\D/g, '') })}
            disabled={!editable}
          />
          <TextInput
            label="Username"
            value={server.user}
            onChange={(event) => set({ user: event.currentTarget.value })}
            autoComplete="off"
            disabled={!editable}
          />
          <PasswordInput
            label="Password"
            placeholder={hasPassword ? 'Unchanged' : ''}
            value={password}
            onChange={(event) => setPassword(event.currentTarget.value)}
            autoComplete="new-password"
            disabled={!editable || !server.user}
          />
        </SimpleGrid>
      )}
      <TextInput
        label="Sender"
        placeholder="App <no-reply@app.example>"
        value={sender}
        onChange={(event) => change({ sender: event.currentTarget.value })}
        disabled={!editable}
        maw={420}
      />
      {editable && (
        <>
          <Group>
            <Button size="xs" onClick={save}>
              Save
            </Button>
          </Group>
          <TrialForm url={url} sender={sender.trim()} />
        </>
      )}
    </Stack>
  );
}

/** Sends a mail by what the form has now, and shows what the server said. */
function TrialForm({ url, sender }: { url: string; sender: string }) {
  const own = useAccount()?.email ?? '';
  const [to, setTo] = useState(own);
  const [trial, setTrial] = useState<Trial>();
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);

  async function send() {
    setBusy(true);
    setError(null);
    setTrial(undefined);
    try {
      setTrial(await tryServer(to.trim(), url, sender));
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <>
      <Group align="flex-end" gap="xs">
        <TextInput
          label="Test recipient"
          type="email"
          placeholder="you@example.com"
          value={to}
          onChange={(event) => setTo(event.currentTarget.value)}
          w={260}
        />
        <Button
          variant="default"
          onClick={send}
          loading={busy}
          disabled={!to.trim() || !url || !sender}
        >
          Send test email
        </Button>
      </Group>
      {trial && (
        <Alert
          color={trial.accepted ? 'green' : 'red'}
          title={trial.accepted ? 'Test email submitted' : 'Could not send the email'}
          role="status"
        >
          {trial.answer}
        </Alert>
      )}
      {error !== null && <Failure error={error} title="Could not send the email" />}
    </>
  );
}
