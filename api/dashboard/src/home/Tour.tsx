import { Accordion, Button, Group, Stack, Text, ThemeIcon, Title } from '@mantine/core';
import { IconCheck } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { useAccess } from '../api/account';
import { collections } from '../api/queries';
import { keys } from '../keys/keys';
import { admins, users } from '../users/users';
import { FirstCollection } from './FirstCollection';
import { InviteColleague } from './InviteColleague';
import { LetUsersIn } from './LetUsersIn';
import { doneSteps, STEPS, type StepName } from './progress';
import { StarterApp } from './StarterApp';

const TITLES: Record<StepName, [string, ReactNode]> = {
  collection: ['Create a collection, or import a file', <FirstCollection key="collection" />],
  users: ['Set up authentication', <LetUsersIn key="users" />],
  app: ['Build an app', <StarterApp key="app" />],
  colleague: ['Invite a colleague', <InviteColleague key="colleague" />],
};

/** The first steps with a new cluster. Those that are done are ticked. */
export default function Tour({ onHide }: { onHide: () => void }) {
  const readsUsers = useAccess('users') !== 'none';
  const readsKeys = useAccess('settings') !== 'none';
  const found = {
    collections: useQuery(collections).data,
    users: useQuery({ ...users('', 1), enabled: readsUsers }).data?.users,
    admins: useQuery({ ...admins, enabled: readsUsers }).data,
    keys: useQuery({ ...keys, enabled: readsKeys }).data,
  };
  const done = doneSteps(found);
  return (
    <Stack className="card" p="md" gap="xs" component="section" aria-labelledby="tour">
      <Group justify="space-between" wrap="nowrap">
        <Title order={2} id="tour">
          Getting started
        </Title>
        <Group gap="sm" wrap="nowrap">
          <Text size="sm" c="dimmed">
            {done.length} of {STEPS.length} done
          </Text>
          <Button size="compact-xs" variant="default" onClick={onHide}>
            Hide
          </Button>
        </Group>
      </Group>
      {found.collections && (
        <Accordion defaultValue={STEPS.find((name) => !done.includes(name)) ?? null} order={3}>
          {STEPS.map((name) => {
            const [title, content] = TITLES[name];
            const isDone = done.includes(name);
            return (
              <Accordion.Item key={name} value={name}>
                <Accordion.Control
                  icon={
                    <ThemeIcon
                      size={22}
                      radius="xl"
                      variant={isDone ? 'filled' : 'default'}
                      color="green.8"
                      fz="xs"
                    >
                      {isDone ? <IconCheck size={14} aria-label="Done" /> : STEPS.indexOf(name) + 1}
                    </ThemeIcon>
                  }
                >
                  <Text size="sm" fw={500}>
                    {title}
                  </Text>
                </Accordion.Control>
                <Accordion.Panel>{content}</Accordion.Panel>
              </Accordion.Item>
            );
          })}
        </Accordion>
      )}
    </Stack>
  );
}
