import { Button, Menu } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconDots } from '@tabler/icons-react';
import { useState } from 'react';
import { exportFile } from '../collections/upload';
import { failed } from '../ui/notify';
import { BulkForm } from './BulkForm';
import type { FileType } from './bulk';
import type { FieldInfo } from './fieldInfo';

/** Exports, changes or deletes all documents that the filter matches. */
export function BulkMenu(props: {
  collection: string;
  filter: string;
  /** The filter is known: without it these would be all documents. */
  isReady: boolean;
  order: string | undefined;
  fields: FieldInfo[];
  editable: boolean;
}) {
  const { collection, filter, order, editable } = props;
  const [opened, modal] = useDisclosure();
  const [deletes, setDeletes] = useState(false);
  const open = (deleting: boolean) => {
    setDeletes(deleting);
    modal.open();
  };
  const save = (type: FileType) =>
    exportFile(collection, type, { filter, order }).catch((error) =>
      failed(error, 'Export failed'),
    );
  return (
    <>
      <Menu position="bottom-end">
        <Menu.Target>
          <Button
            size="xs"
            variant="default"
            px={8}
            aria-label="Actions for all matching documents"
            disabled={!props.isReady}
          >
            <IconDots size={14} />
          </Button>
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Label>{filter ? 'Matching documents' : 'All documents'}</Menu.Label>
          <Menu.Item onClick={() => save('text/csv')}>Export as CSV</Menu.Item>
          <Menu.Item onClick={() => save('application/x-ndjson')}>Export as JSON Lines</Menu.Item>
          {editable && (
            <>
              <Menu.Divider />
              <Menu.Item onClick={() => open(false)}>Update …</Menu.Item>
              <Menu.Item color="red" onClick={() => open(true)}>
                Delete …
              </Menu.Item>
            </>
          )}
        </Menu.Dropdown>
      </Menu>
      <BulkForm
        opened={opened}
        onClose={modal.close}
        collection={collection}
        chosen={{ filter }}
        fields={props.fields}
        deletes={deletes}
      />
    </>
  );
}
