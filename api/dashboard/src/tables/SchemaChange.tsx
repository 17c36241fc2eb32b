/** The dialog through which every form changes the SQL schema. */
import { Alert, Checkbox, Stack, Text, TextInput } from '@mantine/core';
import { useLocalStorage } from '@mantine/hooks';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { useDraft } from '../api/drafts';
import { chooseVersion, toMigrationName } from '../migrations/history';
import { applyMigration, generateName, migrations, sendAction } from '../migrations/migrations';
import { runWriting } from '../sql/sql';
import { Code } from '../ui/Code';
import type { ShownDraft } from '../ui/DraftNotice';
import { FormModal } from '../ui/FormModal';
import { done, failed, warn } from '../ui/notify';
import { PageLink } from '../ui/PageLink';

export interface SchemaChangeRequest {
  title: string;
  /** The label of the button. */
  submit: string;
  /** Empty while the form is incomplete or unchanged. */
  sql: string;
  /** Names the change in the notification and in the migration. The default is the title. */
  summary?: string;
  /** What the change destroys or exposes. */
  danger?: string | undefined;
  onApplied?: () => Promise<unknown>;
}

/** Runs `sql`, as a migration if it is saved or has to process rows. Returns its notices. */
async function applyChange(sql: string, name: string, isSaved: boolean): Promise<string[]> {
  const file = { version: generateName('script'), name, sql: `${sql}\n` };
  const checked = await sendAction({ action: 'check', files: [file] });
  if (!isSaved && !checked.needs_migration)
    return (await runWriting(sql)).notices.map(({ message }) => message);
  const versions = checked.applied.map(({ version }) => version);
  if (isSaved) file.version = chooseVersion(versions, new Date());
  await applyMigration(file);
  if (isSaved)
    await sendAction({ action: 'save', file }).then(
      () => done(`Saved ${file.version}_${name}.sql`),
      (error) => failed(error, 'Applied, but not saved. Copy its SQL from the Migrations page.'),
    );
  return checked.notices;
}

export function SchemaChange(
  props: SchemaChangeRequest & {
    onClose: () => void;
    draft?: ShownDraft;
    width?: number;
    children?: ReactNode;
  },
) {
  const { title, sql, danger, summary = title } = props;
  const client = useQueryClient();
  const status = useQuery(migrations);
  const { directory, current } = status.data ?? {};
  const [wantsFile, setWantsFile] = useLocalStorage({
    key: 'aerodb.save-migrations',
    defaultValue: true,
  });
  const [name, setName] = useState('');

  async function apply() {
    try {
      const isSaved = wantsFile && Boolean(directory);
      const notices = await applyChange(sql, toMigrationName(name || summary), isSaved);
      done(`Applied: ${summary}`);
      if (notices.length > 0) warn(notices.join(' '));
      await props.onApplied?.();
    } finally {
      // A script that fails can still have changed something.
      void client.invalidateQueries();
    }
  }

  return (
    <FormModal
      opened
      size={props.width ?? (props.children ? 880 : 'lg')}
      title={title}
      submit={props.submit}
      failed="Could not apply the change"
      disabled={sql === '' || status.isPending}
      isDestructive={danger !== undefined}
      draft={props.draft ?? null}
      onSubmit={apply}
      onClose={props.onClose}
    >
      {current && (
        <Alert color="orange">
          Migration {current.version} is unfinished.{' '}
          <PageLink to="/migrations" size="sm" underline="always">
            Resume or revert it
          </PageLink>
        </Alert>
      )}
      {props.children}
      {danger && (
        <Text size="sm" className="warning wrap">
          {danger}
        </Text>
      )}
      <Stack gap={4}>
        <Text size="sm" fw={500}>
          SQL to run
        </Text>
        <Code text={sql || '-- Complete the form to see its SQL.'} label="SQL to run" isWrapped />
      </Stack>
      {directory && (
        <Checkbox
          label="Save as a migration"
          description={`Adds a file to ${directory}`}
          className="wrap"
          checked={wantsFile}
          onChange={(event) => setWantsFile(event.currentTarget.checked)}
        />
      )}
      {directory && wantsFile && (
        <TextInput
          label="Migration name"
          placeholder={toMigrationName(summary)}
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
        />
      )}
    </FormModal>
  );
}

/** For changes without a form: the dialog to render, and a function that opens it. */
export function useSchemaChange(): [ReactNode, (request: SchemaChangeRequest) => void] {
  const [request, setRequest] = useState<SchemaChangeRequest>();
  const dialog = request && <SchemaChange {...request} onClose={() => setRequest(undefined)} />;
  return [dialog, setRequest];
}

/**
 * The draft of a form. It belongs to `initial`, so that it cannot undo a later change of the object.
 */
export function useSchemaForm<T extends object>(name: string, initial: T) {
  const draft = useDraft(`schema/${name}/${JSON.stringify(initial)}`, initial);
  const update = (change: Partial<T>) => draft.change({ ...draft.value, ...change });
  return { draft, value: draft.value, update };
}
