import {
  Button,
  Group,
  SegmentedControl,
  Select,
  Stack,
  Switch,
  Text,
  Textarea,
  TextInput,
  Title,
} from '@mantine/core';
import { useState } from 'react';
import { useDraft } from '../api/drafts';
import type { JsonObject } from '../api/json';
import { DraftNotice } from '../ui/DraftNotice';
import { Letter as Shown } from './Letter';
import { LETTERS, type Letter, starter, variables, WELCOME } from './letters';
import { filled, type Settings, type Template } from './settings';

type Save = (change: JsonObject, message?: string) => Promise<boolean>;

/** What mails say. Each has a text of its own; the welcome mail is sent once it has one. */
export function MailTemplates(props: { settings: Settings; editable: boolean; onSave: Save }) {
  const { settings, editable, onSave } = props;
  const [kind, setKind] = useState('signup');
  const letter = LETTERS.find((one) => one.kind === kind) ?? (LETTERS[0] as Letter);
  const stored = settings.templates[kind];
  const save = (template: Template | null, message?: string) =>
    onSave({ templates: { [kind]: template && { ...template } } }, message);
  return (
    <Stack className="card" p="sm" gap="sm" component="section">
      <Title order={2}>Email templates</Title>
      <Select
        aria-label="Template"
        data={LETTERS.map(({ kind: value, label }) => ({ value, label }))}
        value={kind}
        onChange={(to) => setKind(to ?? 'signup')}
        allowDeselect={false}
        maw={360}
      />
      {kind === WELCOME && (
        <Switch
          label="Send a welcome email to new users"
          description="Sent after the email address is confirmed, regardless of how the account was created"
          checked={stored !== undefined}
          onChange={({ currentTarget: { checked } }) =>
            save(
              checked ? starter(letter) : null,
              checked ? 'Welcome email enabled' : 'Welcome email disabled',
            )
          }
          disabled={!editable}
        />
      )}
      {(kind !== WELCOME || stored) && (
        <Editor key={kind} letter={letter} stored={stored} editable={editable} onSave={save} />
      )}
    </Stack>
  );
}

function Editor(props: {
  letter: Letter;
  stored: Template | undefined;
  editable: boolean;
  onSave: (template: Template | null) => Promise<boolean>;
}) {
  const { letter, stored, editable, onSave } = props;
  const draft = useDraft<Template | null>(`sign-in/mail/${letter.kind}`, stored ?? null);
  const { value, change } = draft;
  const [part, setPart] = useState<'html' | 'text'>('html');
  if (!value)
    return (
      <Group>
        <Text size="sm">This email uses the default template.</Text>
        {editable && (
          <Button size="xs" variant="default" onClick={() => change(starter(letter))}>
            Customize
          </Button>
        )}
      </Group>
    );
  return (
    <Stack gap="sm">
      <DraftNotice draft={draft} />
      <TextInput
        label="Subject"
        value={value.subject}
        onChange={(event) => change({ ...value, subject: event.currentTarget.value })}
        disabled={!editable}
      />
      <SegmentedControl
        size="xs"
        value={part}
        onChange={(to) => setPart(to as 'html' | 'text')}
        data={[
          { value: 'html', label: 'HTML' },
          { value: 'text', label: 'Plain text' },
        ]}
        style={{ alignSelf: 'flex-start' }}
      />
      <Textarea
        aria-label={part === 'html' ? 'HTML' : 'Plain text'}
        description={variables(letter)}
        autosize
        minRows={5}
        maxRows={16}
        value={value[part]}
        onChange={(event) => change({ ...value, [part]: event.currentTarget.value })}
        disabled={!editable}
        styles={{ input: { fontFamily: 'var(--mantine-font-family-monospace)' } }}
      />
      <Text size="sm" fw={500}>
        {filled(value.subject, false)}
      </Text>
      <Shown content={filled(value[part], part === 'html')} isHtml={part === 'html'} />
      {editable && (
        <Group>
          <Button size="xs" onClick={async () => (await onSave(value)) && draft.settle(value)}>
            Save
          </Button>
          {letter.kind !== WELCOME && (
            <Button
              size="xs"
              variant="default"
              onClick={async () => (!stored || (await onSave(null))) && draft.discard()}
            >
              Reset to default
            </Button>
          )}
        </Group>
      )}
    </Stack>
  );
}
