import { Button, Drawer, Group, Image, Select, Stack, Text, TextInput } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { stringify } from '../api/json';
import { Code } from '../ui/Code';
import { attempt } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { bytes, time } from '../ui/format';
import { downloadFile } from './download';
import { beginning, info, move, publicLink, signedLink } from './files';
import { RevokeLinks } from './RevokeLinks';

const HOUR = 3_600;
/** Bytes of a text that are shown. */
const TEXT_BYTES = 256 * 1024;
const TEXTS = /^(text\/|application\/(json|xml|javascript|x-ndjson|yaml|toml|sql))/;

/** One file: what is in it, links to it, its name. */
export function FilePanel(props: {
  bucket: string;
  name: string;
  isPublic: boolean;
  editable: boolean;
  onClose: () => void;
}) {
  const { bucket, name, isPublic, editable, onClose } = props;
  const { data, error } = useQuery(info(bucket, name));
  const metadata = Object.entries(data?.metadata ?? {});
  return (
    <Drawer
      opened
      onClose={onClose}
      position="right"
      size="lg"
      title={<span style={{ overflowWrap: 'anywhere' }}>{name}</span>}
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      {error && <Failure error={error} />}
      {data && (
        <Stack>
          <Group justify="space-between" wrap="nowrap">
            <Text size="sm" c="dimmed">
              {data.content_type}, {bytes(data.size)}, modified {time(data.last_modified)}
            </Text>
            <Button
              size="xs"
              variant="default"
              onClick={() =>
                attempt(() => downloadFile(bucket, name), 'Download started', 'Download failed')
              }
            >
              Download
            </Button>
          </Group>
          <Preview bucket={bucket} name={name} type={data.content_type} />
          {metadata.length > 0 && (
            <Stack gap={4}>
              <Text size="sm" fw={500}>
                Metadata
              </Text>
              <Code text={stringify(data.metadata, 2)} label="Metadata" />
            </Stack>
          )}
          {isPublic && <Code text={publicLink(bucket, name)} label="Public URL" />}
          <Links bucket={bucket} name={name} editable={editable} />
          {editable && <Rename bucket={bucket} name={name} onMoved={onClose} />}
        </Stack>
      )}
    </Drawer>
  );
}

function Preview({ bucket, name, type }: { bucket: string; name: string; type: string }) {
  const isText = TEXTS.test(type);
  const isMedia = /^(image|video|audio)\//.test(type) || type === 'application/pdf';
  const { data, error } = useQuery({
    queryKey: ['preview', bucket, name, isText],
    queryFn: () => (isText ? beginning(bucket, name, TEXT_BYTES) : signedLink(bucket, name, HOUR)),
    staleTime: (HOUR * 1000) / 2,
    gcTime: 0,
    enabled: isText || isMedia,
  });
  if (error) return <Failure error={error} title="No preview" />;
  if (data === undefined) return null;
  const label = `Preview of ${name}`;
  if (isText) return <Code text={data} label={label} />;
  if (type.startsWith('image/'))
    return <Image src={data} alt={label} fit="contain" mah={420} className="card" />;
  if (type.startsWith('video/'))
    return (
      // biome-ignore lint/a11y/useMediaCaption: the file has what it has
      <video src={data} controls style={{ maxWidth: '100%', maxHeight: 420 }} aria-label={label} />
    );
  if (type.startsWith('audio/'))
    return (
      // biome-ignore lint/a11y/useMediaCaption: the file has what it has
      <audio src={data} controls style={{ width: '100%' }} aria-label={label} />
    );
  return <iframe src={data} title={label} style={{ width: '100%', height: 420, border: 0 }} />;
}

function Links(props: { bucket: string; name: string; editable: boolean }) {
  const { bucket, name, editable } = props;
  const [seconds, setSeconds] = useState(String(HOUR));
  const [link, setLink] = useState('');
  const [error, setError] = useState<unknown>(null);

  async function make() {
    setError(null);
    try {
      setLink(await signedLink(bucket, name, Number(seconds)));
    } catch (failure) {
      setError(failure);
    }
  }

  return (
    <Stack gap="xs">
      <Group align="flex-end" gap="xs">
        <Select
          size="xs"
          label="Signed URL expires in"
          data={[
            { value: '300', label: '5 minutes' },
            { value: String(HOUR), label: '1 hour' },
            { value: String(24 * HOUR), label: '1 day' },
            { value: String(30 * 24 * HOUR), label: '30 days' },
          ]}
          value={seconds}
          onChange={(to) => setSeconds(to ?? String(HOUR))}
          allowDeselect={false}
        />
        <Button size="xs" variant="default" onClick={make}>
          Create URL
        </Button>
        {editable && <RevokeLinks bucket={bucket} name={name} onRevoked={() => setLink('')} />}
      </Group>
      {link && <Code text={link} label="Signed URL" />}
      {error !== null && <Failure error={error} />}
    </Stack>
  );
}

function Rename(props: { bucket: string; name: string; onMoved: () => void }) {
  const { bucket, name, onMoved } = props;
  const client = useQueryClient();
  const [to, setTo] = useState(name);
  const run = (copies: boolean) =>
    attempt(
      async () => {
        await move(bucket, name, to.trim(), copies);
        onMoved();
        await client.invalidateQueries({ queryKey: ['files'] });
      },
      copies ? `Copied to ${to.trim()}` : `Moved to ${to.trim()}`,
      copies ? 'Copy failed' : 'Move failed',
    );
  const same = to.trim() === name || to.trim() === '';
  return (
    <Group align="flex-end" gap="xs">
      <TextInput
        size="xs"
        label="Path"
        flex={1}
        value={to}
        onChange={(event) => setTo(event.currentTarget.value)}
      />
      <Button size="xs" variant="default" disabled={same} onClick={() => run(false)}>
        Move
      </Button>
      <Button size="xs" variant="default" disabled={same} onClick={() => run(true)}>
        Copy
      </Button>
    </Group>
  );
}
