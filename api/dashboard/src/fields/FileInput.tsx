import { Button, CloseButton, FileButton, Group, Input, Stack, Text } from '@mantine/core';
import { IconFile, IconUpload } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { useEffect, useRef, useState } from 'react';
import { fileChoice } from '../ui/fileChoice';
import { PageLink } from '../ui/PageLink';
import { frame, type InputProps } from './inputProps';
import classes from './inputs.module.css';
import { fileLink, fileName, isPicture, newFilePath, storeFile } from './storedFiles';
import { emptyValue } from './values';

/** Files of a document. They are uploaded at once; the document gets their paths. */
export function FileInput(props: InputProps) {
  const { field, value, collection, readOnly, onChange } = props;
  const { label, description, withAsterisk, className, error, size } = frame(props);
  const [busy, setBusy] = useState(false);
  const [failure, setFailure] = useState<string>();
  const stop = useRef<AbortController>(null);
  const paths = [value ?? []].flat().map(String);
  useEffect(() => () => stop.current?.abort(), []);

  function set(to: string[]) {
    if (!field.several) return onChange(to.at(-1) ?? emptyValue(field));
    onChange(to.length > 0 || field.required ? to : undefined);
  }

  async function add(files: File[]) {
    stop.current = new AbortController();
    const { signal } = stop.current;
    setBusy(true);
    setFailure(undefined);
    const added: string[] = [];
    try {
      for (const file of files) {
        const path = newFilePath(collection, field.name, file.name);
        added.push(await storeFile(field.bucket, path, file, signal));
      }
    } catch (error) {
      if (!signal.aborted) setFailure(`Upload failed: ${(error as Error).message}`);
    }
    if (signal.aborted) return;
    setBusy(false);
    if (added.length > 0) set([...paths, ...added]);
  }

  return (
    <Input.Wrapper
      {...{ label, description, withAsterisk, className, size }}
      error={failure ?? error}
      labelElement="div"
      role="group"
      aria-label={field.name}
    >
      <Stack gap={6}>
        {paths.map((path) => (
          <Group key={path} gap={4} wrap="nowrap" align="flex-start">
            <StoredFile bucket={field.bucket} path={path} />
            {!readOnly && (
              <CloseButton
                size="xs"
                aria-label={`Remove ${fileName(path)}`}
                onClick={() => set(paths.filter((other) => other !== path))}
              />
            )}
          </Group>
        ))}
        {!readOnly && (field.several || paths.length === 0) && (
          <FileButton
            multiple={field.several}
            onChange={(files) => void add([files ?? []].flat())}
            inputProps={{ ...fileChoice, 'aria-label': `File for ${field.name}` }}
          >
            {(button) => (
              <Button
                {...button}
                size="xs"
                variant="default"
                w="fit-content"
                loading={busy}
                leftSection={<IconUpload size={14} />}
              >
                {field.several ? 'Add files' : 'Choose a file'}
              </Button>
            )}
          </FileButton>
        )}
        {readOnly && paths.length === 0 && (
          <Text size="xs" c="dimmed" lh="30px">
            not set
          </Text>
        )}
      </Stack>
    </Input.Wrapper>
  );
}

/** A file by its name, with a small picture if it is one. */
function StoredFile({ bucket, path }: { bucket: string; path: string }) {
  const { data, isError } = useQuery(fileLink(bucket, path));
  const name = fileName(path);
  const folder = path.slice(0, path.length - name.length) || undefined;
  return (
    <PageLink to="/files" search={{ bucket, folder, file: path }} size="sm" miw={0}>
      {isPicture(path) && data ? (
        <img src={data} alt={name} className={classes.picture} />
      ) : (
        <Group gap={4} wrap="nowrap" mih={30}>
          <IconFile size={14} />
          <span className="cut" title={path}>
            {isError ? `${name} (not found)` : name}
          </span>
        </Group>
      )}
    </PageLink>
  );
}
