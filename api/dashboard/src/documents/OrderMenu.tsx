import { ActionIcon, Button, Group, Popover, SegmentedControl, Stack, Text } from '@mantine/core';
import { IconArrowsSort, IconX } from '@tabler/icons-react';
import { FieldSelect } from './FieldSelect';
import type { FieldInfo, FieldKind } from './fieldInfo';
import { ORDER_KEYS_MAX, type OrderKey, orderText, readOrder } from './order';

const WORDS: Partial<Record<FieldKind, [string, string]>> = {
  text: ['A to Z', 'Z to A'],
  choice: ['A to Z', 'Z to A'],
  time: ['oldest first', 'newest first'],
  date: ['oldest first', 'newest first'],
  boolean: ['false first', 'true first'],
};

/** Chooses the fields that decide on the order. */
export function OrderMenu(props: {
  fields: FieldInfo[];
  order: string | undefined;
  onChange: (order: string | undefined) => void;
}) {
  const { fields, order, onChange } = props;
  const keys = readOrder(order);
  const change = (to: OrderKey[]) => onChange(orderText(to));
  const free = fields.filter(
    ({ path, kind }) => kind !== 'object' && !keys.some((key) => key.path === path),
  );
  return (
    <Popover position="bottom-end" width={360} withArrow trapFocus>
      <Popover.Target>
        <Button
          size="xs"
          variant={keys.length > 0 ? 'light' : 'default'}
          leftSection={<IconArrowsSort size={14} />}
        >
          Sort{keys.length > 0 && ` (${keys.length})`}
        </Button>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="xs">
          {keys.map((key, index) => {
            const kind = fields.find(({ path }) => path === key.path)?.kind ?? 'any';
            const [up, down] = WORDS[kind] ?? ['ascending', 'descending'];
            return (
              <Group key={key.path} gap={4} wrap="nowrap">
                <Text size="sm" className="cut" flex={1} title={key.path}>
                  {key.path}
                </Text>
                <SegmentedControl
                  size="xs"
                  aria-label={`Sort order of ${key.path}`}
                  data={[
                    { value: 'up', label: up },
                    { value: 'down', label: down },
                  ]}
                  value={key.descending ? 'down' : 'up'}
                  onChange={(to) =>
                    change(keys.with(index, { path: key.path, descending: to === 'down' }))
                  }
                />
                <ActionIcon
                  size="sm"
                  variant="subtle"
                  color="gray"
                  aria-label={`Do not sort by ${key.path}`}
                  onClick={() => change(keys.toSpliced(index, 1))}
                >
                  <IconX size={14} />
                </ActionIcon>
              </Group>
            );
          })}
          {keys.length < ORDER_KEYS_MAX && (
            <FieldSelect
              key={keys.length}
              aria-label="Sort by"
              placeholder={keys.length > 0 ? 'then by …' : 'sort by …'}
              fields={free}
              value=""
              comboboxProps={{ withinPortal: false }}
              onChange={({ path }) => change([...keys, { path, descending: false }])}
            />
          )}
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}
