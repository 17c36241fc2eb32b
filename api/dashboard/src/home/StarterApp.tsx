import { Alert, Button, Group, SegmentedControl, Select, Stack, Tabs, Text } from '@mantine/core';
import { IconDownload } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { collections } from '../api/queries';
import { ADDRESS } from '../api/site';
import { useCreateKey, usePublishableKeys } from '../keys/keys';
import { policies, rightOf, savePolicy } from '../policies/policies';
import { rulePolicy } from '../policies/rules';
import { Code } from '../ui/Code';
import { attempt } from '../ui/confirm';
import { saveFile } from '../ui/saveFile';
import { archive, commands, FRAMEWORKS, type Framework, folder, starter } from './starter';

/** An app that shows documents of this cluster, as files to copy or to download. */
export function StarterApp() {
  const known = useQuery(collections).data ?? [];
  const [chosen, setChosen] = useState<string | null>(null);
  const [framework, setFramework] = useState<Framework>('React');
  const [key] = Object.values(usePublishableKeys());
  const createKey = useCreateKey();
  const collection = chosen ?? known[0]?.name;

  if (!collection)
    return <Text size="sm">Create a collection first. The app displays its documents.</Text>;
  if (!key)
    return (
      <Stack gap="xs" align="flex-start">
        <Text size="sm">
          The app needs a publishable key. It is embedded in the page and grants only the access
          that policies give anonymous users.
        </Text>
        <Button
          size="xs"
          onClick={() =>
            attempt(
              () => createKey({ name: 'my app', kind: 'publishable' }),
              'Created the key “my app”',
              'Could not create',
            )
          }
        >
          Create a publishable key
        </Button>
      </Stack>
    );

  const files = starter(framework, { address: ADDRESS, key, collection });
  return (
    <Stack gap="sm">
      <Group gap="sm" align="flex-end">
        <SegmentedControl
          size="xs"
          aria-label="Framework"
          data={[...FRAMEWORKS]}
          value={framework}
          onChange={(to) => setFramework(to as Framework)}
        />
        <Select
          size="xs"
          label="Collection"
          data={known.map(({ name }) => name)}
          value={collection}
          onChange={setChosen}
          allowDeselect={false}
          searchable
        />
        <Button
          size="xs"
          leftSection={<IconDownload size={14} />}
          onClick={async () =>
            saveFile(`${folder(framework)}.zip`, await archive(framework, files))
          }
        >
          Download
        </Button>
      </Group>
      <ReadAccess collection={collection} />
      <Tabs defaultValue={files[0]?.path ?? null} key={framework} keepMounted={false}>
        <Tabs.List mb="xs">
          {files.map(({ path }) => (
            <Tabs.Tab key={path} value={path}>
              {path}
            </Tabs.Tab>
          ))}
        </Tabs.List>
        {files.map(({ path, text }) => (
          <Tabs.Panel key={path} value={path}>
            <Code text={text} label={path} />
          </Tabs.Panel>
        ))}
      </Tabs>
      <Text size="sm">
        {framework === 'Plain HTML' ? (
          'Open the downloaded file in a browser.'
        ) : (
          <>
            Run this in the downloaded directory: <code>npm install && npm run dev</code>
          </>
        )}
      </Text>
      <details>
        <summary>Or create and start the app from a terminal</summary>
        <Code text={commands(framework, files)} label="Commands to create the app" />
      </details>
    </Stack>
  );
}

/** Says if the app would see nothing, and changes it. */
function ReadAccess({ collection }: { collection: string }) {
  const client = useQueryClient();
  const { data } = useQuery(policies(collection));
  if (!data || rightOf(data, 'anon', 'select').open !== 'none') return null;
  const open = () =>
    attempt(
      async () => {
        await savePolicy(collection, rulePolicy({ kind: 'public' }));
        await client.invalidateQueries({ queryKey: ['policies', collection] });
      },
      `Anyone can now read ${collection}`,
      'Could not update',
    );
  return (
    <Alert color="orange" title="The app cannot read any data yet">
      <Group justify="space-between" gap="xs">
        <Text size="sm">No policy allows anonymous users to read {collection} yet.</Text>
        <Button size="xs" variant="default" onClick={open}>
          Allow anyone to read {collection}
        </Button>
      </Group>
    </Alert>
  );
}
