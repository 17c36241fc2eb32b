import { ActionIcon, Button, Group, Paper, Select, Stack, Text } from '@mantine/core';
import { IconPlus, IconX } from '@tabler/icons-react';
import { stringify } from '../api/json';
import { FieldSelect } from './FieldSelect';
import type { FieldInfo } from './fieldInfo';
import type { Group as GroupOf, Item, Operator, Rule } from './filter';
import { compared, isListOperator, ofField, operatorsOf } from './operators';
import { ValueInput } from './ValueInput';

/** A condition whose field is not chosen yet. */
export const NEW_RULE: Rule = { kind: 'rule', path: '', operator: '$eq', value: undefined };

/** Conditions as rows of field, comparison and value; groups within groups. */
export function FilterBuilder(props: {
  group: GroupOf;
  fields: FieldInfo[];
  onChange: (group: GroupOf) => void;
  onRemove?: () => void;
}) {
  const { group, fields, onChange } = props;
  const put = (index: number, item: Item) =>
    onChange({ ...group, items: group.items.with(index, item) });
  const drop = (index: number) => onChange({ ...group, items: group.items.toSpliced(index, 1) });
  const add = (item: Item) => onChange({ ...group, items: [...group.items, item] });

  return (
    <Paper className="card" p="xs" role="group" aria-label="Conditions">
      <Stack gap={6}>
        <Group gap="xs">
          <Select
            size="xs"
            w={170}
            aria-label="Match mode"
            data={[
              { value: 'and', label: 'Match all conditions' },
              { value: 'or', label: 'Match any condition' },
            ]}
            value={group.kind}
            allowDeselect={false}
            onChange={(kind) => onChange({ ...group, kind: kind === 'or' ? 'or' : 'and' })}
          />
          <Button
            size="compact-xs"
            variant="subtle"
            leftSection={<IconPlus size={12} />}
            onClick={() => add(NEW_RULE)}
          >
            Condition
          </Button>
          <Button
            size="compact-xs"
            variant="subtle"
            leftSection={<IconPlus size={12} />}
            onClick={() => add({ kind: group.kind === 'and' ? 'or' : 'and', items: [NEW_RULE] })}
          >
            Group
          </Button>
          {props.onRemove && <Remove onClick={props.onRemove} label="Remove the group" />}
        </Group>
        {group.items.map((item, index) => {
          const common = { key: index, onRemove: () => drop(index) };
          if (item.kind === 'rule') {
            return (
              <RuleRow
                {...common}
                key={common.key}
                rule={item}
                fields={fields}
                onChange={(to) => put(index, to)}
              />
            );
          }
          if (item.kind === 'raw') {
            return (
              <Group {...common} key={common.key} gap="xs" wrap="nowrap">
                <Text size="xs" c="dimmed">
                  raw filter
                </Text>
                <code className="cut" title={stringify(item.filter)}>
                  {stringify(item.filter)}
                </code>
                <Remove onClick={common.onRemove} label="Remove the condition" />
              </Group>
            );
          }
          return (
            <FilterBuilder
              {...common}
              key={common.key}
              group={item}
              fields={fields}
              onChange={(to) => (to.items.length === 0 ? drop(index) : put(index, to))}
            />
          );
        })}
      </Stack>
    </Paper>
  );
}

function Remove({ onClick, label }: { onClick: () => void; label: string }) {
  return (
    <ActionIcon size="sm" variant="subtle" color="gray" onClick={onClick} aria-label={label}>
      <IconX size={14} />
    </ActionIcon>
  );
}

function RuleRow(props: {
  rule: Rule;
  fields: FieldInfo[];
  onChange: (rule: Rule) => void;
  onRemove: () => void;
}) {
  const { rule, fields, onChange } = props;
  const known = fields.find(({ path }) => path === rule.path);
  const field = known ?? { path: rule.path, kind: 'any', isList: false, values: [] };
  // A text to look for is no choice and no time.
  const isText = ['$search', '$startsWith', '$contains', '$regex'].includes(rule.operator);
  return (
    <Group gap="xs">
      <FieldSelect
        w={190}
        aria-label="Field"
        fields={fields}
        value={rule.path}
        onChange={(to) => onChange(ofField(rule, to, known))}
      />
      <Select
        size="xs"
        w={140}
        aria-label="Operator"
        data={operatorsOf(field.kind, rule.operator)}
        value={rule.operator}
        allowDeselect={false}
        onChange={(to) => onChange(compared(rule, to as Operator))}
      />
      <ValueInput
        key={`${rule.path} ${rule.operator}`}
        field={
          rule.operator === '$exists'
            ? { ...field, kind: 'boolean' }
            : isText
              ? { ...field, kind: 'text' }
              : field
        }
        isList={isListOperator(rule.operator)}
        value={rule.value}
        onChange={(value) => onChange({ ...rule, value })}
      />
      <Remove onClick={props.onRemove} label="Remove the condition" />
    </Group>
  );
}
