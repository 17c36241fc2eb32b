import { Button, FileInput, Group, Stack, Text, Title } from '@mantine/core';
import { useNavigate } from '@tanstack/react-router';
import { useState } from 'react';
import type { Collection } from '../api/queries';
import { failed } from '../ui/notify';
import { FileImport } from './FileImport';
import { exportFile, FILE_TYPES } from './upload';
import { useFileDrop } from './useFileDrop';

export function Import({ collection, editable }: { collection: Collection; editable: boolean }) {
  return (
    <Stack gap="lg">
      {editable && <FromFile collection={collection.name} />}
      <Stack gap="xs">
        <Title order={2}>Export</Title>
        <Text size="sm" c="dimmed">
          {collection.defined_in_sql
            ? 'Exports all rows. PostgreSQL can load the CSV with COPY. To export the result of a query, use the SQL editor.'
            : 'Exports all documents. To export a filtered subset, use the documents table.'}
        </Text>
        <Group>
          <Download collection={collection.name} type="text/csv" label="CSV" />
          <Download collection={collection.name} type="application/x-ndjson" label="JSON Lines" />
        </Group>
      </Stack>
    </Stack>
  );
}

function Download(props: {
  collection: string;
  type: 'text/csv' | 'application/x-ndjson';
  label: string;
}) {
  const [busy, setBusy] = useState(false);
  return (
    <Button
      size="xs"
      variant="default"
      loading={busy}
      onClick={async () => {
        setBusy(true);
        try {
          await exportFile(props.collection, props.type, {});
        } catch (error) {
          failed(error, 'Export failed');
        } finally {
          setBusy(false);
        }
      }}
    >
      {props.label}
    </Button>
  );
}

function FromFile({ collection }: { collection: string }) {
  const navigate = useNavigate();
  const [file, setFile] = useState<File | null>(null);
  // Each choice is tried anew, also of the same file.
  const [choice, setChoice] = useState(0);
  const choose = (to: File | null) => {
    setFile(to);
    setChoice((before) => before + 1);
  };
  const drop = useFileDrop(choose);
  return (
    <Stack gap="sm">
      <Title order={2}>Import</Title>
      <FileInput
        label="CSV, JSON or JSON Lines file"
        description="Choose a file or drop it on this page. You can preview the import before anything is written."
        placeholder="Choose a file"
        accept={FILE_TYPES}
        value={file}
        onChange={choose}
        clearable
        maw={420}
      />
      {drop}
      {file && (
        <FileImport
          key={choice}
          collection={collection}
          file={file}
          onShow={(to) => navigate({ to: '/collections/$collection', params: { collection: to } })}
        />
      )}
    </Stack>
  );
}
