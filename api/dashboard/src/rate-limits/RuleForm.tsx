import { Group, MultiSelect, NumberInput, Select, TextInput } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import {
  CALLERS,
  COUNTED_BY,
  DEFAULT_CALLERS,
  hasOperations,
  KINDS,
  type Rule,
  rateLimits,
  saveRule,
} from './rules';

const options = (labels: Record<string, string>) =>
  Object.entries(labels).map(([value, label]) => ({ value, label }));

/** Creates a rule, or edits the one called `name`. */
export function RuleForm(props: {
  name: string;
  rules: Record<string, Rule>;
  onClose: () => void;
}) {
  const client = useQueryClient();
  const stored = props.rules[props.name];
  const [name, setName] = useState(props.name);
  const [kind, setKind] = useState(stored?.kind ?? 'collection');
  const [target, setTarget] = useState(stored?.target ?? '*');
  const [operations, setOperations] = useState(stored?.operations ?? []);
  const [callers, setCallers] = useState(stored?.callers ?? []);
  const [per, setPer] = useState(stored?.per ?? 'user');
  const [requests, setRequests] = useState<number | string>(stored?.requests ?? 100);
  const [seconds, setSeconds] = useState<number | string>(stored?.period_seconds ?? 60);
  const isTaken = !stored && Object.keys(props.rules).includes(name);

  async function save() {
    await saveRule(name, {
      kind,
      target,
      operations: hasOperations(kind) ? operations : [],
      callers,
      per,
      requests: Number(requests),
      period_seconds: Number(seconds),
    });
    done(`Saved ${name}`);
    await client.invalidateQueries({ queryKey: rateLimits.queryKey });
  }

  return (
    <FormModal
      opened
      onClose={props.onClose}
      title={stored ? `Edit ${props.name}` : 'New rate limit'}
      submit="Save"
      failed="The rule was not saved"
      onSubmit={save}
      disabled={isTaken}
      choices={{
        Kind: choice(kind, setKind),
        Operations: choice(operations, setOperations),
        Callers: choice(callers, setCallers),
        'Count by': choice(per, setPer),
      }}
    >
      {!stored && (
        <TextInput
          label="Name"
          required
          data-autofocus
          value={name}
          error={isTaken && 'A rule with this name already exists'}
          onChange={(event) => setName(event.currentTarget.value)}
        />
      )}
      <Group grow align="flex-end">
        <Select
          label="Type"
          data={options(KINDS)}
          value={kind}
          allowDeselect={false}
          onChange={(value) => value && setKind(value as Rule['kind'])}
        />
        <TextInput
          label="Target"
          description="A name, or * for all"
          required
          value={target}
          onChange={(event) => setTarget(event.currentTarget.value)}
        />
      </Group>
      {hasOperations(kind) && (
        <MultiSelect
          label="Operations"
          placeholder={operations.length === 0 ? 'All' : ''}
          data={['select', 'insert', 'update', 'delete']}
          value={operations}
          onChange={(values) => setOperations(values as typeof operations)}
        />
      )}
      <MultiSelect
        label="Callers"
        description="Admins are never limited"
        placeholder={callers.length === 0 ? DEFAULT_CALLERS : ''}
        data={options(CALLERS)}
        value={callers}
        onChange={(values) => setCallers(values as typeof callers)}
      />
      <Select
        label="Count by"
        description="Callers without this attribute are counted by user, secret key or IP address"
        data={options(COUNTED_BY)}
        value={per}
        allowDeselect={false}
        onChange={(value) => value && setPer(value as Rule['per'])}
      />
      <Group grow>
        <NumberInput
          label="Requests"
          required
          min={1}
          max={1_000_000}
          allowDecimal={false}
          value={requests}
          onChange={setRequests}
        />
        <NumberInput
          label="Period in seconds"
          required
          min={1}
          max={86_400}
          allowDecimal={false}
          value={seconds}
          onChange={setSeconds}
        />
      </Group>
    </FormModal>
  );
}
