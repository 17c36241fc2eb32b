import { Button } from '@mantine/core';
import { modals } from '@mantine/modals';
import { IconFileImport } from '@tabler/icons-react';
import { useNavigate } from '@tanstack/react-router';
import { FileImport } from './FileImport';
import { FILE_TYPES } from './upload';
import { useFileDrop } from './useFileDrop';

/** Asks for a file of this computer. */
function chooseFile(onFile: (file: File) => void): void {
  const input = document.createElement('input');
  input.type = 'file';
  input.accept = FILE_TYPES;
  input.addEventListener('change', () => {
    const file = input.files?.[0];
    if (file) onFile(file);
  });
  input.click();
}

/**
 * A button that imports a file, which can be dropped on the page as well: into `collection` or,
 * without one, into a new collection.
 */
export function ImportNew({ collection }: { collection?: string }) {
  const navigate = useNavigate();
  // The window stays while the page behind it changes with the documents that arrive.
  const open = (file: File) => {
    const window = modals.open({
      title: `Import ${file.name}`,
      size: 'xl',
      closeButtonProps: { 'aria-label': 'Close' },
      children: (
        <FileImport
          file={file}
          {...(collection === undefined ? {} : { collection })}
          onShow={(to) => {
            modals.close(window);
            void navigate({ to: '/collections/$collection', params: { collection: to } });
          }}
        />
      ),
    });
  };
  const drop = useFileDrop(open);
  return (
    <>
      <Button
        size="xs"
        variant="default"
        leftSection={<IconFileImport size={14} />}
        onClick={() => chooseFile(open)}
      >
        Import a file
      </Button>
      {drop}
    </>
  );
}
