import { Button, Group, Popover, Select, Stack, TextInput } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { useState } from 'react';
import { time } from '../ui/format';
import { between, PERIODS, usePeriod } from './period';

const NAMES: Record<string, string> = {
  '15m': 'Last 15 minutes',
  '1h': 'Last hour',
  '6h': 'Last 6 hours',
  '24h': 'Last 24 hours',
  '7d': 'Last 7 days',
  '30d': 'Last 30 days',
};
const OTHER = 'other';

/** A time as the field for one has it, in the browser's time zone. */
const local = (at: number) => new Date(at).toLocaleString('sv-SE').replace(' ', 'T').slice(0, 16);

/** One choice of time for all pages that show the past. */
export function PeriodPicker() {
  const [period, setPeriod] = usePeriod();
  const [opened, popover] = useDisclosure();
  const [from, setFrom] = useState('');
  const [to, setTo] = useState('');
  const chosen = PERIODS[period.key] ? undefined : period.bounds();
  const options = [
    ...Object.keys(PERIODS).map((value) => ({ value, label: NAMES[value] ?? value })),
    ...(chosen
      ? [{ value: period.key, label: `${time(chosen.from)} – ${time(chosen.to)}`.slice(0, 60) }]
      : []),
    { value: OTHER, label: 'Custom range …' },
  ];
  const isValid = new Date(to) > new Date(from);

  function change(value: string | null) {
    if (value !== OTHER) return value && setPeriod(value);
    const { from: start, to: end } = period.bounds();
    setFrom(local(Date.parse(start)));
    setTo(local(end ? Date.parse(end) : Date.now()));
    popover.open();
  }

  return (
    <Popover
      opened={opened}
      onChange={popover.toggle}
      trapFocus
      returnFocus
      withArrow
      position="bottom-end"
    >
      <Popover.Target>
        <Select
          size="xs"
          w={chosen ? 300 : 170}
          aria-label="Period"
          data={options}
          value={period.key}
          onChange={change}
          allowDeselect={false}
        />
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="xs">
          <Group gap="xs">
            <TextInput
              size="xs"
              type="datetime-local"
              label="From"
              value={from}
              onChange={(event) => setFrom(event.currentTarget.value)}
            />
            <TextInput
              size="xs"
              type="datetime-local"
              label="To"
              value={to}
              onChange={(event) => setTo(event.currentTarget.value)}
            />
          </Group>
          <Button
            size="xs"
            disabled={!isValid}
            onClick={() => {
              setPeriod(between(new Date(from), new Date(to)));
              popover.close();
            }}
          >
            Apply
          </Button>
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}
