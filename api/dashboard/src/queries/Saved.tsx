import {
  ActionIcon,
  Button,
  Group,
  Popover,
  ScrollArea,
  Stack,
  Text,
  TextInput,
  UnstyledButton,
} from '@mantine/core';
import { IconBookmark, IconTrash } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { type FormEvent, useState } from 'react';
import { read, step, write } from '../api/request';
import { useEditable } from '../frame/settings';
import { done, failed } from '../ui/notify';

const route = getRouteApi('/queries');
const PATH = '/admin/saved-queries';

interface Query {
  /** The name. */
  id: string;
  query: Record<string, string>;
}

/** Queries that everybody who signs in shares. */
export function Saved() {
  const search = route.useSearch();
  const navigate = route.useNavigate();
  const client = useQueryClient();
  const editable = useEditable('documents');
  const [opened, setOpened] = useState(false);
  const [name, setName] = useState('');
  const { data } = useQuery({
    queryKey: ['saved-queries'],
    queryFn: async ({ signal }) => (await read<{ items: Query[] }>(PATH, signal)).items,
    // The SQL editor lists its own scripts.
    select: (items) => items.filter(({ query }) => query.sql === undefined),
  });

  async function run(work: Promise<unknown>, message: string) {
    try {
      await work;
      done(message);
      await client.invalidateQueries({ queryKey: ['saved-queries'] });
    } catch (error) {
      failed(error, 'Action failed');
    }
  }

  function save(event: FormEvent) {
    event.preventDefault();
    const wanted = name.trim();
    if (!wanted) return;
    setName('');
    void run(
      write('PUT', `${PATH}/${step(wanted)}`, { query: { ...search } }),
      `Saved ${wanted} for all admins`,
    );
  }

  return (
    <Popover
      opened={opened}
      onChange={setOpened}
      position="bottom-end"
      width={320}
      withArrow
      trapFocus
    >
      <Popover.Target>
        <Button
          size="xs"
          variant="default"
          leftSection={<IconBookmark size={14} />}
          onClick={() => setOpened(!opened)}
        >
          Saved
        </Button>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="xs">
          <ScrollArea.Autosize mah={320}>
            {data?.map(({ id, query }) => (
              <Group key={id} justify="space-between" wrap="nowrap" gap={4}>
                <UnstyledButton
                  className="cut"
                  title={id}
                  fz="sm"
                  py={4}
                  flex={1}
                  onClick={() => {
                    setOpened(false);
                    void navigate({ search: query });
                  }}
                >
                  {id}
                </UnstyledButton>
                {editable && (
                  <ActionIcon
                    size="sm"
                    variant="subtle"
                    color="gray"
                    aria-label={`Delete ${id}`}
                    onClick={() => run(write('DELETE', `${PATH}/${step(id)}`), `Deleted ${id}`)}
                  >
                    <IconTrash size={14} />
                  </ActionIcon>
                )}
              </Group>
            ))}
            {data?.length === 0 && (
              <Text size="sm" c="dimmed">
                No saved queries yet.
              </Text>
            )}
          </ScrollArea.Autosize>
          {editable && (
            <form onSubmit={save}>
              <Group gap={6} wrap="nowrap">
                <TextInput
                  size="xs"
                  flex={1}
                  placeholder="Query name"
                  aria-label="Query name"
                  value={name}
                  onChange={(event) => setName(event.currentTarget.value)}
                />
                <Button size="xs" type="submit">
                  Save
                </Button>
              </Group>
            </form>
          )}
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}
