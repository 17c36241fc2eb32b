import { Badge, Button, Group, Stack, Switch, Table, Text, TextInput, Title } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { attempt } from '../ui/confirm';
import { FormModal } from '../ui/FormModal';
import { duration, time } from '../ui/format';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { ListTable } from '../ui/ListTable';
import {
  type AlertOverview,
  type AlertRule,
  alerts,
  deleteRule,
  endSilence,
  putRule,
  silence,
} from './alerts';
import { describeRule, findFreeName } from './presets';
import { EMPTY_RULE, RuleForm, ruleOf } from './RuleForm';
import { findSilenceEnd, listRules, type RuleState } from './states';

const SILENCE_MINUTES = 60;
const STATE_COLORS: Record<RuleState, string> = {
  Firing: 'red',
  Silenced: 'yellow',
  OK: 'green',
  Disabled: 'gray',
};

/** The alert rules, listed by state. */
export function Rules({ overview, editable }: { overview: AlertOverview; editable: boolean }) {
  const client = useQueryClient();
  const [edited, setEdited] = useState<string>();
  const [name, setName] = useState('');
  const [text, setText] = useState('');
  const [form, setForm] = useState(EMPTY_RULE);
  const { rules, silences } = overview;
  const suggestedName = form.preset && findFreeName(form.preset, Object.keys(rules));
  const reload = () => client.invalidateQueries({ queryKey: alerts.queryKey });
  const change = (work: () => Promise<unknown>, message: string) =>
    attempt(
      async () => {
        await work();
        await reload();
      },
      message,
      'Failed to update the rule',
    );

  function open(rule: string, value?: AlertRule) {
    setEdited(rule);
    setName(rule);
    setForm(EMPTY_RULE);
    setText(value ? JSON.stringify(value, null, 2) : '');
  }

  return (
    <Stack component="section" gap="sm" aria-label="Rules">
      <Group justify="space-between">
        <Title order={2}>Rules</Title>
        {editable && (
          <Button size="xs" variant="default" onClick={() => open('')}>
            New rule
          </Button>
        )}
      </Group>
      <ListTable headers={['State', 'Rule', 'Enabled', '']} minWidth={720}>
        {listRules(overview).map(({ id, name: title, rule, state }) => {
          const silenceEnd = findSilenceEnd(silences, id);
          return (
            <Table.Tr key={id}>
              <Table.Td>
                <Badge variant="dot" tt="none" fw={500} color={STATE_COLORS[state]}>
                  {state}
                </Badge>
              </Table.Td>
              <Table.Td>
                <Text size="sm" fw={500} title={id}>
                  {title}
                </Text>
                <Text size="xs" c="dimmed">
                  {describeRule(rule)}
                  {rule.for_seconds ? ` Fires after ${duration(rule.for_seconds * 1000)}.` : ''}
                </Text>
              </Table.Td>
              <Table.Td>
                <Switch
                  size="xs"
                  aria-label={`Enable ${title}`}
                  checked={state !== 'Disabled'}
                  disabled={!editable}
                  onChange={(event) => {
                    const enabled = event.currentTarget.checked;
                    void change(
                      () => putRule(id, { ...rule, enabled }),
                      enabled ? `Enabled "${title}"` : `Disabled "${title}"`,
                    );
                  }}
                />
              </Table.Td>
              <Table.Td className="number">
                {editable && (
                  <Group gap="xs" justify="flex-end" wrap="nowrap">
                    {silenceEnd ? (
                      <Button
                        size="compact-xs"
                        variant="default"
                        onClick={() => change(() => endSilence(id), `Unsilenced "${title}"`)}
                      >
                        Silenced until {time(silenceEnd)}
                      </Button>
                    ) : (
                      <Button
                        size="compact-xs"
                        variant="default"
                        onClick={() =>
                          change(
                            () => silence(id, SILENCE_MINUTES),
                            `Silenced "${title}" for an hour`,
                          )
                        }
                      >
                        Silence for an hour
                      </Button>
                    )}
                    <Button size="compact-xs" variant="default" onClick={() => open(id, rule)}>
                      Edit
                    </Button>
                  </Group>
                )}
              </Table.Td>
            </Table.Tr>
          );
        })}
      </ListTable>
      <FormModal
        opened={edited !== undefined}
        onClose={() => setEdited(undefined)}
        title={edited ? `Rule ${edited}` : 'New rule'}
        submit="Save"
        failed="The rule was not saved"
        size="lg"
        onSubmit={async () => {
          const rule = edited ? (JSON.parse(text) as AlertRule) : ruleOf(form);
          await putRule(name.trim() || suggestedName, rule);
          await reload();
        }}
      >
        {!edited && (
          <TextInput
            label="Name"
            value={name}
            onChange={(event) => setName(event.currentTarget.value)}
            placeholder={suggestedName}
            required={!suggestedName}
            data-autofocus
          />
        )}
        {edited ? (
          <JsonEditor label="Rule" value={text} onChange={setText} />
        ) : (
          <RuleForm value={form} onChange={setForm} />
        )}
        {edited && (
          <Button
            variant="default"
            size="xs"
            onClick={() => change(() => deleteRule(edited), `Deleted or reset ${edited}`)}
          >
            Delete or reset to default
          </Button>
        )}
      </FormModal>
    </Stack>
  );
}
