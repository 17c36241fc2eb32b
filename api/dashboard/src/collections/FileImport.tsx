import {
  Alert,
  Button,
  Checkbox,
  Collapse,
  Group,
  List,
  Loader,
  Stack,
  Text,
  TextInput,
} from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useCallback, useEffect, useRef, useState } from 'react';
import { collections } from '../api/queries';
import { write } from '../api/request';
import { DialogActions } from '../ui/DialogActions';
import { Failure } from '../ui/Failure';
import { count, plural } from '../ui/format';
import { useLatest } from '../ui/useLatest';
import { FieldTypes } from './FieldTypes';
import { DATES, FileOptionsForm } from './FileOptionsForm';
import { collectionName, type Field, fieldsOf, schemaOf } from './fields';
import { Faults, Sample } from './ImportReport';
import {
  type FileOptions,
  findFileForm,
  insertAll,
  type Preview,
  type Progress,
  prepare,
  preview,
  type Upload,
  unreadDates,
  withoutOptions,
} from './upload';

/** Stands for a collection that is not there yet, when a file is tried. */
const UNNAMED = 'new-collection';

/** A file on its way into a collection; without one, into a new collection that it proposes. */
export function FileImport(props: {
  collection?: string;
  file: File;
  /** Shows the documents of a collection. */
  onShow: (collection: string) => void;
}) {
  const { collection, file, onShow } = props;
  const client = useQueryClient();
  const { data: others } = useQuery(collections);
  const [upload, setUpload] = useState<Upload | null>(null);
  const [seen, setSeen] = useState<Preview | null>(null);
  const [fields, setFields] = useState<Field[]>([]);
  const [typed, setTyped] = useState(false);
  const [name, setName] = useState<string | null>(null);
  const [upsert, setUpsert] = useState(false);
  const [progress, setProgress] = useState<Progress | null>(null);
  const [made, setMade] = useState(collection);
  const [asking, setAsking] = useState(false);
  const [busy, setBusy] = useState(true);
  const [error, setError] = useState<unknown>(null);
  /** Whether a trial has shown the names of fields: then the id is known, or chosen by hand. */
  const hasNames = useRef(false);
  const wanted =
    name ??
    collectionName(
      file.name,
      (others ?? []).map((one) => one.name),
    );

  const begin = useLatest();
  const run = useCallback(
    async (work: (isLatest: () => boolean) => Promise<void>) => {
      const isLatest = begin();
      setBusy(true);
      setError(null);
      try {
        await work(isLatest);
      } catch (failure) {
        if (isLatest()) setError(failure);
      } finally {
        if (isLatest()) setBusy(false);
      }
    },
    [begin],
  );

  const look = useCallback(
    (options?: FileOptions) =>
      run(async (isLatest) => {
        setProgress(null);
        let next: Upload = {
          ...(await prepare(file, options?.charset)),
          form: collection === undefined ? undefined : await findFileForm(collection),
          options: options ?? {},
        };
        if (!isLatest()) return;
        setUpload(next);
        let found = await preview(collection ?? UNNAMED, next);
        if (!isLatest()) return;
        const names = Object.keys(found.documents[0] ?? {});
        // `ID` and `_id` are the id, too, unless there is another.
        const id = names.includes('id') ? undefined : names.find((one) => /^_?id$/i.test(one));
        const isFirst = !options || !hasNames.current;
        hasNames.current = names.length > 0 || !isFirst;
        if (isFirst && id && !next.form) {
          next = { ...next, options: { ...next.options, id_field: id } };
          found = await preview(collection ?? UNNAMED, next);
          if (!isLatest()) return;
        }
        setSeen(found);
        setFields(fieldsOf(found.documents));
        setUpload({ ...next, recordsLine: found.records_line });
        if (found.notes.some((note) => note.includes('--'))) setAsking(true);
      }),
    [collection, file, run],
  );
  useEffect(() => {
    void look();
  }, [look]);

  const start = () =>
    run(async () => {
      if (!upload) return;
      const into = made ?? wanted;
      if (made === undefined) {
        await write('POST', '/admin/collections', {
          name: into,
          ...(typed ? { schema: schemaOf(fields) } : {}),
        });
        setMade(into);
      }
      try {
        setProgress(await insertAll(into, upload, upsert, setProgress));
        setSeen(null);
      } finally {
        await client.invalidateQueries({ queryKey: ['collections'] });
        await client.invalidateQueries({ queryKey: ['documents', into] });
      }
    });

  const noun = upload?.form ?? 'document';
  const isTable = upload?.type === 'text/csv';
  const dates = isTable && !upload.options?.dates ? unreadDates(seen?.faults ?? []) : undefined;
  // The field that becomes the id has another name in the documents.
  const id = upload?.options?.id_field;
  const documents = seen?.documents ?? [];
  const columns = documents.flatMap((document) => Object.keys(document));
  return (
    <Stack gap="sm">
      {!seen && !progress && busy && <Loader size="sm" aria-label="Reading the file" />}
      {error !== null && <Failure error={plain(error)} title="Import failed" />}
      {seen && upload && (
        <>
          <Text size="sm">
            {plural(seen.accepted, noun)} can be imported
            {seen.rejected > 0 && `, ${plural(seen.rejected, 'line')} cannot`}.
          </Text>
          {seen.notes.length > 0 && (
            <Alert color="blue">
              <List size="sm">
                {seen.notes.map((note) => (
                  <List.Item key={note}>{withoutOptions(note)}</List.Item>
                ))}
              </List>
            </Alert>
          )}
        </>
      )}
      {upload && dates && (
        <Alert color="blue" title={`Dates such as ${dates.example} were not recognized`}>
          <Group gap="xs">
            <Text size="sm">Select the date format:</Text>
            {DATES.filter(({ value }) => dates.orders.some((order) => order === value)).map(
              ({ value, label }) => (
                <Button
                  key={value}
                  size="compact-sm"
                  variant="default"
                  onClick={() => look({ ...upload.options, dates: value })}
                >
                  {label}
                </Button>
              ),
            )}
          </Group>
        </Alert>
      )}
      {upload && !progress && (
        <>
          <Button
            size="compact-sm"
            variant="subtle"
            style={{ alignSelf: 'flex-start' }}
            aria-expanded={asking || error !== null}
            onClick={() => setAsking(!asking)}
          >
            File format
          </Button>
          <Collapse expanded={asking || error !== null}>
            <FileOptionsForm
              options={upload.options ?? {}}
              isTable={isTable}
              hasRows={upload.form === 'row'}
              fields={[...new Set(id === undefined ? columns : [id, ...columns])]}
              onChange={(options) => {
                setAsking(true);
                void look(options);
              }}
            />
          </Collapse>
        </>
      )}
      {seen && upload && (
        <>
          <Sample collection={collection} documents={seen.documents} />
          <Faults upload={upload} faults={seen.faults} total={seen.rejected} />
          {collection === undefined && (
            <>
              <TextInput
                label="Collection name"
                maw={420}
                value={wanted}
                onChange={(event) => setName(event.currentTarget.value)}
                disabled={made !== undefined}
                required
              />
              <FieldTypes
                fields={fields}
                typed={typed}
                onChange={(to) => {
                  setFields(to);
                  setTyped(true);
                }}
                onTyped={setTyped}
              />
            </>
          )}
          <DialogActions>
            {collection !== undefined && (
              <Checkbox
                label={`Replace existing ${noun}s with the same ${upload.form ? 'key' : 'ID'}`}
                checked={upsert}
                onChange={(event) => setUpsert(event.currentTarget.checked)}
              />
            )}
            <Button onClick={start} loading={busy} disabled={seen.accepted === 0 || wanted === ''}>
              Import {plural(seen.accepted, noun)}
            </Button>
          </DialogActions>
        </>
      )}
      {progress && (
        <Alert color={progress.refused > 0 ? 'orange' : 'green'} role="status">
          {count(progress.inserted)} inserted, {count(progress.replaced)} replaced,{' '}
          {count(progress.refused)} rejected{busy && ' so far'}
        </Alert>
      )}
      {progress && !busy && upload && (
        <Faults upload={upload} faults={progress.rejected} total={progress.refused} />
      )}
      {progress && !busy && made !== undefined && (
        <Group>
          <Button size="xs" variant="default" onClick={() => onShow(made)}>
            View {noun}s
          </Button>
        </Group>
      )}
    </Stack>
  );
}

/** An error whose advice is about the controls of this page. */
function plain(error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  const message = withoutOptions(error.message);
  if (message === error.message) return error;
  return new Error(`${message}. Specify the file format below.`);
}
