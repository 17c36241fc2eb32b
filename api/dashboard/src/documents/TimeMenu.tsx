import { Button, Popover, Stack, Text, TextInput } from '@mantine/core';
import { IconHistory } from '@tabler/icons-react';
import { useState } from 'react';
import { duration, time } from '../ui/format';

const STEPS = [
  ['5 minutes ago', 5],
  ['an hour ago', 60],
  ['a day ago', 24 * 60],
] as const;

/** Chooses a time in the past at which documents are shown. */
export function TimeMenu(props: {
  at: string | undefined;
  retentionSeconds: number | undefined;
  onChange: (at: string | undefined) => void;
}) {
  const { at, retentionSeconds, onChange } = props;
  const [opened, setOpened] = useState(false);
  const choose = (value: string | undefined) => {
    setOpened(false);
    onChange(value);
  };
  return (
    <Popover opened={opened} onChange={setOpened} position="bottom-end" withArrow trapFocus>
      <Popover.Target>
        <Button
          size="xs"
          variant={at ? 'light' : 'default'}
          color={at ? 'orange' : undefined}
          leftSection={<IconHistory size={14} />}
          onClick={() => setOpened(!opened)}
        >
          {at ? (/^\d+$/.test(at) ? `Revision ${at}` : time(at)) : 'History'}
        </Button>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="xs">
          <Button size="xs" variant="default" onClick={() => choose(undefined)}>
            Now
          </Button>
          {STEPS.map(([label, minutes]) => (
            <Button
              key={label}
              size="xs"
              variant="default"
              disabled={retentionSeconds !== undefined && minutes * 60 > retentionSeconds}
              onClick={() => choose(new Date(Date.now() - minutes * 60_000).toISOString())}
            >
              {label}
            </Button>
          ))}
          <TextInput
            type="datetime-local"
            step={1}
            size="xs"
            label="Point in time"
            onKeyDown={(event) => {
              const { value } = event.currentTarget;
              if (event.key === 'Enter' && value) choose(new Date(value).toISOString());
            }}
            description="Press Enter to apply"
            inputWrapperOrder={['label', 'input', 'description']}
          />
          {retentionSeconds !== undefined && (
            <Text size="xs" c="dimmed">
              History is retained for {duration(retentionSeconds * 1000)}.
            </Text>
          )}
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}
