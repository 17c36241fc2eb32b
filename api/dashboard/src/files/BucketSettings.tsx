import { Button, Group, NumberInput, Select, Switch, TagsInput, TextInput } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { confirm } from '../ui/confirm';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import {
  type Bucket,
  changeBucket,
  createBucket,
  deleteBucket,
  emptyBucket,
  objectStores,
} from './files';

const MB = 1_000_000;
const inMb = (bytes: number | null | undefined) => (bytes == null ? '' : bytes / MB);
const inBytes = (mb: number | string) => (mb === '' ? null : Math.round(Number(mb) * MB));

/** Makes a bucket, or changes one. */
export function BucketSettings(props: { bucket: Bucket | undefined; onClose: () => void }) {
  const { bucket, onClose } = props;
  const client = useQueryClient();
  const [name, setName] = useState(bucket?.id ?? '');
  const [open, setOpen] = useState(bucket?.public ?? false);
  const [limit, setLimit] = useState<number | string>(inMb(bucket?.file_size_limit));
  const [quota, setQuota] = useState<number | string>(inMb(bucket?.quota_bytes));
  const [types, setTypes] = useState(bucket?.allowed_mime_types ?? []);
  const [store, setStore] = useState(bucket?.store ?? null);
  const stores = useQuery(objectStores).data ?? [];
  const reload = () => client.invalidateQueries({ queryKey: ['files'] });

  async function submit() {
    const id = name.trim();
    const body = {
      id,
      name: id,
      public: open,
      file_size_limit: inBytes(limit),
      quota_bytes: inBytes(quota),
      allowed_mime_types: types.length > 0 ? types : null,
      ...(store && !bucket ? { store } : {}),
    };
    await (bucket ? changeBucket(bucket.id, body) : createBucket(body));
    done(bucket ? `Saved ${id}` : `Created ${id}`);
    await reload();
  }

  const end = (empties: boolean) =>
    confirm({
      title: `${empties ? 'Delete all files in' : 'Delete'} ${bucket?.id}?`,
      text: empties
        ? 'Their URLs will stop working. This cannot be undone.'
        : 'Only an empty bucket can be deleted.',
      action: empties ? 'Delete the files' : 'Delete',
      message: empties ? `Emptied ${bucket?.id}` : `Deleted ${bucket?.id}`,
      work: async () => {
        await (empties ? emptyBucket : deleteBucket)(bucket?.id ?? '');
        onClose();
        await reload();
      },
    });

  return (
    <FormModal
      opened
      onClose={onClose}
      title={bucket ? `Bucket ${bucket.id}` : 'New bucket'}
      submit={bucket ? 'Save' : 'Create'}
      failed="Could not save"
      onSubmit={submit}
      choices={{
        Types: choice(types, setTypes),
        Store: choice(store, setStore),
      }}
    >
      <TextInput
        label="Name"
        value={name}
        onChange={(event) => setName(event.currentTarget.value)}
        disabled={bucket !== undefined}
        required
        data-autofocus
      />
      <Switch
        label="Public"
        description="Anyone can read files in a public bucket. Private buckets require a policy or a signed URL."
        checked={open}
        onChange={(event) => setOpen(event.currentTarget.checked)}
      />
      <NumberInput
        label="Maximum file size"
        placeholder="no limit"
        suffix=" MB"
        min={0}
        value={limit}
        onChange={setLimit}
      />
      <NumberInput
        label="Quota"
        placeholder="no quota"
        suffix=" MB"
        min={0}
        value={quota}
        onChange={setQuota}
      />
      <TagsInput
        label="Allowed MIME types"
        placeholder={types.length === 0 ? 'all types, or e.g. image/*, application/pdf' : ''}
        value={types}
        onChange={setTypes}
      />
      {stores.length > 0 && (
        <Select
          label="Storage location"
          description={bucket ? undefined : 'This cannot be changed later.'}
          placeholder="on every node"
          data={stores.map(({ name: value }) => ({ value, label: `in ${value}` }))}
          value={store}
          onChange={setStore}
          disabled={bucket !== undefined}
          clearable
        />
      )}
      {bucket && (
        <Group gap="xs">
          <Button size="xs" variant="default" onClick={() => end(true)}>
            Delete all files …
          </Button>
          <Button size="xs" variant="default" onClick={() => end(false)}>
            Delete the bucket …
          </Button>
        </Group>
      )}
    </FormModal>
  );
}
