import { Accordion, Button, Group, Stack, Text, ThemeIcon, Title } from '@mantine/core';
import { IconCheck } from '@tabler/icons-react';
import type { ReactNode } from 'react';
import { FirstCollection } from './FirstCollection';
import { InviteColleague } from './InviteColleague';
import { LetUsersIn } from './LetUsersIn';
import { STEP_TITLES, STEPS, type StepName, useDoneSteps } from './progress';
import { StarterApp } from './StarterApp';

const CONTENTS: Record<StepName, ReactNode> = {
  collection: <FirstCollection />,
  users: <LetUsersIn />,
  app: <StarterApp />,
  colleague: <InviteColleague />,
};

/** The first steps with a new cluster. Those that are done are ticked. */
export default function Tour({ onHide }: { onHide: () => void }) {
  const done = useDoneSteps();
  return (
    <Stack className="card" p="md" gap="xs" component="section" aria-labelledby="tour">
      <Group justify="space-between" wrap="nowrap">
        <Title order={2} id="tour">
          Getting started
        </Title>
        <Group gap="sm" wrap="nowrap">
          <Text size="sm" c="dimmed">
            {done?.length ?? 0} of {STEPS.length} done
          </Text>
          <Button size="compact-xs" variant="default" onClick={onHide}>
            Hide
          </Button>
        </Group>
      </Group>
      {done && (
        <Accordion defaultValue={STEPS.find((name) => !done.includes(name)) ?? null} order={3}>
          {STEPS.map((name) => {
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
                    {STEP_TITLES[name]}
                  </Text>
                </Accordion.Control>
                <Accordion.Panel>{CONTENTS[name]}</Accordion.Panel>
              </Accordion.Item>
            );
          })}
        </Accordion>
      )}
    </Stack>
  );
}
