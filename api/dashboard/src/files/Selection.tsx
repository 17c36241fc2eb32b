import { Button, Group, Text, TextInput } from '@mantine/core';
import { modals } from '@mantine/modals';
import { useState } from 'react';
import { FormModal } from '../ui/FormModal';
import { count, plural } from '../ui/format';
import { downloadArchive, downloadFile } from './download';
import { type Entry, move } from './files';
import { folderOf, type Moved, moveEntries, moveFolder, remove } from './folders';
import { task } from './task';

/** What can be done with the marked files and folders. */
export function Selection(props: {
  bucket: string;
  folder: string;
  entries: Entry[];
  editable: boolean;
  onDone: () => void;
}) {
  const { bucket, folder, entries, editable, onDone } = props;
  const [moving, setMoving] = useState<'move' | 'rename' | null>(null);
  const [only] = entries.length === 1 ? entries : [];
  const what = only ? only.name : plural(entries.length, 'entry', 'entries');

  const download = () =>
    only && only.id !== null
      ? task(`Download ${what}`, async () => {
          await downloadFile(bucket, folder + only.name);
          return 'Download started.';
        })
      : task(`Download ${what}`, (report) => downloadArchive(bucket, folder, entries, report));

  const ask = () =>
    modals.openConfirmModal({
      title: `Delete ${what}?`,
      children: (
        <Text size="sm">Folders are deleted with all their contents. This cannot be undone.</Text>
      ),
      labels: { confirm: 'Delete', cancel: 'Cancel' },
      confirmProps: { color: 'red.9' },
      onConfirm: () => {
        onDone();
        return task(`Delete ${what}`, async (report) => {
          const files = await remove(bucket, folder, entries, (files) =>
            report(`${plural(files, 'file')} deleted`),
          );
          return `${plural(files, 'file')} deleted`;
        });
      },
    });

  return (
    <Group gap="xs" role="group" aria-label="Selected files">
      <Text size="sm" c="dimmed">
        {count(entries.length)} selected
      </Text>
      <Button size="xs" variant="default" onClick={download}>
        Download
      </Button>
      {editable && (
        <>
          {only && (
            <Button size="xs" variant="default" onClick={() => setMoving('rename')}>
              Rename …
            </Button>
          )}
          <Button size="xs" variant="default" onClick={() => setMoving('move')}>
            Move …
          </Button>
        </>
      )}
      {editable && (
        <Button size="xs" variant="default" onClick={ask}>
          Delete …
        </Button>
      )}
      {moving === 'move' && (
        <MoveForm
          title={`Move ${what}`}
          label="Destination folder"
          description="For example, 2026/summer. Leave empty for the bucket root. Missing folders are created."
          value={folder}
          submit="Move"
          onClose={() => setMoving(null)}
          onSubmit={(to) => {
            onDone();
            return moveAll(`Move ${what}`, (report) =>
              moveEntries(bucket, folder, entries, folderOf(to), report),
            );
          }}
        />
      )}
      {moving === 'rename' && only && (
        <MoveForm
          title={`Rename ${only.name}`}
          label="New name"
          value={only.name}
          submit="Rename"
          onClose={() => setMoving(null)}
          onSubmit={(to) => {
            onDone();
            return moveAll(`Rename ${only.name}`, async (report) => {
              if (only.id === null)
                return moveFolder(bucket, `${folder}${only.name}/`, folder + folderOf(to), report);
              await move(bucket, folder + only.name, folder + to, false);
              return { files: 1, refused: [] };
            });
          }}
        />
      )}
    </Group>
  );
}

function moveAll(title: string, work: (report: (files: number) => void) => Promise<Moved>) {
  return task(title, async (report) => {
    const { files, refused } = await work((files) => report(`${plural(files, 'file')} moved`));
    const [first] = refused;
    if (!first) return `${plural(files, 'file')} moved`;
    throw new Error(
      `${plural(files, 'file')} moved, ${count(refused.length)} failed. ${first.name}: ${first.error}`,
    );
  });
}

/** The window closes at once: the work goes on while other pages are shown. */
function MoveForm(props: {
  title: string;
  label: string;
  description?: string;
  value: string;
  submit: string;
  onClose: () => void;
  onSubmit: (to: string) => unknown;
}) {
  const { title, label, description, submit, onClose, onSubmit } = props;
  const [to, setTo] = useState(props.value);
  return (
    <FormModal
      opened
      onClose={onClose}
      title={title}
      submit={submit}
      failed="Move failed"
      disabled={to.trim() === props.value || (submit === 'Rename' && to.trim() === '')}
      onSubmit={async () => {
        onSubmit(to.trim());
      }}
    >
      <TextInput
        label={label}
        description={description}
        value={to}
        onChange={(event) => setTo(event.currentTarget.value)}
        data-autofocus
      />
    </FormModal>
  );
}
