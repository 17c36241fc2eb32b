import { Button, MultiSelect, SegmentedControl, Select, TextInput } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconPlus } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { isObject, parse } from '../api/json';
import { collections } from '../api/queries';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import type { Trigger } from './functions';

/** A button that opens the form for a trigger: changes of documents, new users, or a schedule. */
export function NewTrigger(props: {
  /** What is created. */
  title: string;
  onAdd: (trigger: Trigger) => Promise<unknown>;
  /** Fields before those of the trigger. */
  children?: ReactNode;
}) {
  const { title, onAdd } = props;
  const known = useQuery(collections).data ?? [];
  const [opened, modal] = useDisclosure();
  const [kind, setKind] = useState<Trigger['kind']>('database');
  const [chosen, setChosen] = useState<string | null>(null);
  const collection = chosen ?? (known.length === 1 ? (known[0]?.name ?? null) : null);
  const [events, setEvents] = useState(['insert', 'update', 'delete']);
  const [filter, setFilter] = useState('');
  const [schedule, setSchedule] = useState('0 3 * * *');
  const [zone, setZone] = useState(() => Intl.DateTimeFormat().resolvedOptions().timeZone);

  async function submit() {
    if (kind === 'signup') return void (await onAdd({ kind }));
    const wanted = filter.trim() ? parse(filter) : undefined;
    if (wanted !== undefined && !isObject(wanted))
      throw new Error('The filter must be a JSON object whose keys are field names');
    const change: Trigger = { kind, collection: collection ?? '', events };
    if (known.some((it) => it.name === collection && it.defined_in_sql)) change.form = 'row';
    await onAdd(
      kind === 'cron'
        ? { kind, schedule: schedule.trim(), time_zone: zone.trim() }
        : { ...change, ...(wanted ? { filter: wanted } : {}) },
    );
  }

  return (
    <>
      <Button
        size="xs"
        leftSection={<IconPlus size={14} />}
        onClick={modal.open}
        style={{ alignSelf: 'flex-start' }}
      >
        {title}
      </Button>
      <FormModal
        opened={opened}
        onClose={modal.close}
        title={title}
        submit="Create"
        failed="Could not create"
        onSubmit={submit}
        choices={{
          Collection: choice(collection, setChosen),
          Events: choice(events, setEvents),
        }}
      >
        {props.children}
        <SegmentedControl
          aria-label="Trigger type"
          value={kind}
          onChange={(to) => setKind(to as Trigger['kind'])}
          data={[
            { value: 'database', label: 'On change' },
            { value: 'signup', label: 'On sign-up' },
            { value: 'cron', label: 'On a schedule' },
          ]}
        />
        {kind === 'database' && (
          <>
            <Select
              label="Collection"
              data={known.map(({ name }) => name)}
              value={collection}
              onChange={setChosen}
              searchable
              required
            />
            <MultiSelect
              label="Events"
              data={['insert', 'update', 'delete']}
              value={events}
              onChange={setEvents}
              required
            />
            <TextInput
              label="Filter"
              description="Fire only for documents that match"
              placeholder='{"state":"paid"}'
              value={filter}
              onChange={(event) => setFilter(event.currentTarget.value)}
            />
          </>
        )}
        {kind === 'cron' && (
          <>
            <TextInput
              label="Schedule"
              description="Cron expression: minute, hour, day of month, month, day of week"
              value={schedule}
              onChange={(event) => setSchedule(event.currentTarget.value)}
              required
            />
            <TextInput
              label="Time zone"
              value={zone}
              onChange={(event) => setZone(event.currentTarget.value)}
              required
            />
          </>
        )}
      </FormModal>
    </>
  );
}
