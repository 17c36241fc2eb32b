import { Button, TextInput } from '@mantine/core';
import { IconFolderPlus } from '@tabler/icons-react';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { FormModal } from '../ui/FormModal';
import type { Bucket } from './files';
import { createFolder, folderOf } from './folders';

/** A button that makes a folder in the one that is shown, and opens it. */
export function NewFolder(props: {
  bucket: string;
  folder: string;
  types: Bucket['allowed_mime_types'];
  onCreated: (folder: string) => void;
}) {
  const { bucket, folder, types, onCreated } = props;
  const client = useQueryClient();
  const [opened, setOpened] = useState(false);
  const [name, setName] = useState('');
  return (
    <>
      <Button
        size="xs"
        variant="default"
        leftSection={<IconFolderPlus size={14} />}
        onClick={() => {
          setName('');
          setOpened(true);
        }}
      >
        New folder
      </Button>
      <FormModal
        opened={opened}
        onClose={() => setOpened(false)}
        title="New folder"
        submit="Create"
        failed="Could not create"
        disabled={folderOf(name) === ''}
        onSubmit={async () => {
          const made = folder + folderOf(name);
          await createFolder(bucket, made, types);
          await client.invalidateQueries({ queryKey: ['files', bucket] });
          onCreated(made);
        }}
      >
        <TextInput
          label="Name"
          description="Use slashes to create nested folders"
          value={name}
          onChange={(event) => setName(event.currentTarget.value)}
          required
          data-autofocus
        />
      </FormModal>
    </>
  );
}
