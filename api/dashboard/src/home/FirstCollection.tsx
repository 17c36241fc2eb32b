import { Button, Group, Stack, Text, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { type FormEvent, useState } from 'react';
import { write } from '../api/request';
import { ADDRESS } from '../api/site';
import { Code } from '../ui/Code';
import { attempt } from '../ui/confirm';
import { connect } from '../ui/snippets';
import { IMPORT } from './commands';

/** Creates a collection and opens it, for a first document or for a file. */
export function FirstCollection() {
  const client = useQueryClient();
  const navigate = useNavigate();
  const [typed, setTyped] = useState('');

  async function create(isForFile: boolean) {
    const collection = typed.trim();
    const work = async () => {
      await write('POST', '/admin/collections', { name: collection });
      await client.invalidateQueries({ queryKey: ['collections'] });
    };
    if (!(await attempt(work, `Created ${collection}`, 'Could not create'))) return;
    if (isForFile)
      await navigate({
        to: '/collections/$collection',
        params: { collection },
        search: { tab: 'import' },
      });
    else await navigate({ to: '/collections/$collection', params: { collection } });
  }

  function submit(event: FormEvent<HTMLFormElement>) {
    event.preventDefault();
    const { submitter } = event.nativeEvent as SubmitEvent;
    void create((submitter as HTMLButtonElement | null)?.value === 'file');
  }

  return (
    <Stack gap="sm">
      <Text size="sm">Collections store JSON documents. A schema is optional.</Text>
      <form onSubmit={submit}>
        <Group gap="sm" align="flex-end">
          <TextInput
            size="xs"
            label="Name"
            placeholder="notes"
            value={typed}
            onChange={(event) => setTyped(event.currentTarget.value)}
            required
          />
          <Button size="xs" type="submit">
            Create
          </Button>
          <Button size="xs" type="submit" value="file" variant="default">
            Create and import a file
          </Button>
        </Group>
      </form>
      <Text size="sm">
        Or import a small sample file from a terminal. First, set the cluster URL and key:
      </Text>
      <Code text={connect(ADDRESS)} label="Setup commands" />
      <Code text={IMPORT} label="Import commands" />
    </Stack>
  );
}
