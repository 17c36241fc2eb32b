import {
  Breadcrumbs,
  Button,
  FileButton,
  Group,
  Loader,
  Stack,
  Text,
  TextInput,
} from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { IconSearch, IconUpload } from '@tabler/icons-react';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { type DragEvent, useState } from 'react';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { failed } from '../ui/notify';
import { PageLink } from '../ui/PageLink';
import { chooseFolder, chosen, dropped } from './dropped';
import { EntryTable } from './EntryTable';
import { FilePanel } from './FilePanel';
import { buckets, ENTRIES, folder as folderQuery, type Sorting } from './files';
import { visible } from './folders';
import { NewFolder } from './NewFolder';
import { SearchResults } from './SearchResults';
import { Selection } from './Selection';
import { filesFor } from './TakenQuestion';
import { UploadList } from './UploadList';
import { add } from './uploads';

const route = getRouteApi('/files');
const PAUSE_MS = 250;

/** A folder of a bucket. Files and folders can be dropped on it. */
export function Folder({ bucket, editable }: { bucket: string; editable: boolean }) {
  const { folder = '', file } = route.useSearch();
  const navigate = route.useNavigate();
  const [search, setSearch] = useState('');
  const [wanted] = useDebouncedValue(search.trim(), PAUSE_MS);
  const [sorting, setSorting] = useState<Sorting>({ column: 'name', order: 'asc' });
  // Marks are for the folder that is shown: another one may have files of the same names.
  const [marks, setMarks] = useState<{ place: string; names: string[] }>({ place: '', names: [] });
  const place = `${bucket}/${folder}`;
  const marked = marks.place === place ? marks.names : [];
  const setMarked = (names: string[]) => setMarks({ place, names });
  const [over, setOver] = useState(false);
  const { data, error } = useQuery({
    ...folderQuery(bucket, folder, sorting),
    placeholderData: keepPreviousData,
  });
  const known = useQuery(buckets).data?.find(({ id }) => id === bucket);
  const entries = data && visible(data);
  const picked = entries?.filter(({ name }) => marked.includes(name)) ?? [];
  const isSearch = wanted !== '';

  async function send(files: [string, File][] | Promise<[string, File][]>) {
    try {
      add(bucket, await filesFor(bucket, folder, await files));
    } catch (failure) {
      failed(failure, 'Upload failed');
    }
  }

  function drop(event: DragEvent) {
    event.preventDefault();
    setOver(false);
    void send(dropped(event.dataTransfer));
  }

  return (
    <Stack
      gap="sm"
      onDragOver={(event) => {
        if (!editable || !event.dataTransfer.types.includes('Files')) return;
        event.preventDefault();
        setOver(true);
      }}
      onDragLeave={({ currentTarget, relatedTarget }) => {
        if (!currentTarget.contains(relatedTarget as Node | null)) setOver(false);
      }}
      onDrop={editable ? drop : undefined}
      mih="60vh"
      style={over ? { outline: '2px dashed var(--mantine-color-aero-6)', outlineOffset: 6 } : {}}
    >
      <Group justify="space-between">
        <Path bucket={bucket} folder={folder} />
        {editable && (
          <Group gap="xs">
            <NewFolder
              bucket={bucket}
              folder={folder}
              types={known?.allowed_mime_types ?? null}
              onCreated={(made) => navigate({ search: { bucket, folder: made } })}
            />
            <Button
              size="xs"
              variant="default"
              onClick={async () => send(chosen(await chooseFolder()))}
            >
              Upload a folder
            </Button>
            <FileButton multiple onChange={(files) => send(chosen(files))}>
              {(props) => (
                <Button size="xs" leftSection={<IconUpload size={14} />} {...props}>
                  Upload files
                </Button>
              )}
            </FileButton>
          </Group>
        )}
      </Group>
      <Group justify="space-between">
        <TextInput
          size="xs"
          w={320}
          maw="100%"
          aria-label="Search this bucket"
          placeholder="Search by any part of the name"
          leftSection={<IconSearch size={14} />}
          value={search}
          onChange={(event) => setSearch(event.currentTarget.value)}
        />
        {picked.length > 0 && !isSearch && (
          <Selection
            bucket={bucket}
            folder={folder}
            entries={picked}
            editable={editable}
            onDone={() => setMarked([])}
          />
        )}
      </Group>
      <UploadList />
      {isSearch ? (
        <SearchResults bucket={bucket} text={wanted} folder={folder} />
      ) : (
        <>
          {error && <Failure error={error} />}
          {!data && !error && <Loader size="sm" />}
          {entries?.length === 0 && (
            <Empty title={wanted ? 'No files found' : 'This folder is empty'}>
              {editable && 'Drop files and folders here.'}
            </Empty>
          )}
          {entries && entries.length > 0 && (
            <EntryTable
              bucket={bucket}
              folder={folder}
              entries={entries}
              marked={{ names: marked, onChange: setMarked }}
              sorted={{ by: sorting, onChange: setSorting }}
            />
          )}
          {data?.length === ENTRIES && (
            <Text size="sm" c="dimmed">
              Showing the first {ENTRIES} entries. Use search to find the rest.
            </Text>
          )}
        </>
      )}
      {file && (
        <FilePanel
          key={file}
          bucket={bucket}
          isPublic={known?.public ?? false}
          name={file}
          editable={editable}
          onClose={() => navigate({ search: (before) => ({ ...before, file: undefined }) })}
        />
      )}
    </Stack>
  );
}

function Path({ bucket, folder }: { bucket: string; folder: string }) {
  const parts = folder.split('/').filter(Boolean);
  return (
    <Breadcrumbs>
      <PageLink size="sm" to="/files">
        Buckets
      </PageLink>
      <PageLink size="sm" to="/files" search={{ bucket }}>
        {bucket}
      </PageLink>
      {parts.map((part, index) => {
        const whole = `${parts.slice(0, index + 1).join('/')}/`;
        return (
          <PageLink key={whole} size="sm" to="/files" search={{ bucket, folder: whole }}>
            {part}
          </PageLink>
        );
      })}
    </Breadcrumbs>
  );
}
