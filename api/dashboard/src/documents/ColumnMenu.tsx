import {
  ActionIcon,
  Button,
  Checkbox,
  Group,
  Popover,
  ScrollArea,
  Stack,
  TextInput,
} from '@mantine/core';
import { IconArrowDown, IconArrowUp, IconColumns3 } from '@tabler/icons-react';
import { useState } from 'react';

/** Chooses the columns of the table and their order. */
export function ColumnMenu(props: {
  fields: string[];
  shown: string[];
  onChange: (columns: string[] | undefined) => void;
}) {
  const { fields, shown, onChange } = props;
  const [other, setOther] = useState('');
  const hidden = fields.filter((field) => !shown.includes(field));

  function move(from: number, to: number) {
    const moved = shown[from];
    if (moved !== undefined) onChange(shown.toSpliced(from, 1).toSpliced(to, 0, moved));
  }

  return (
    <Popover position="bottom-end" width={300} withArrow trapFocus>
      <Popover.Target>
        <Button size="xs" variant="default" leftSection={<IconColumns3 size={14} />}>
          Columns
        </Button>
      </Popover.Target>
      <Popover.Dropdown>
        <ScrollArea.Autosize mah={380} type="auto">
          <Stack gap={4}>
            {shown.map((path, index) => (
              <Group key={path} justify="space-between" wrap="nowrap" gap={4}>
                <Checkbox
                  size="xs"
                  label={path}
                  checked
                  disabled={shown.length === 1}
                  onChange={() => onChange(shown.filter((other) => other !== path))}
                />
                <Group gap={0} wrap="nowrap">
                  <ActionIcon
                    size="sm"
                    variant="subtle"
                    color="gray"
                    disabled={index === 0}
                    onClick={() => move(index, index - 1)}
                    aria-label={`Move ${path} to the left`}
                  >
                    <IconArrowUp size={14} />
                  </ActionIcon>
                  <ActionIcon
                    size="sm"
                    variant="subtle"
                    color="gray"
                    disabled={index === shown.length - 1}
                    onClick={() => move(index, index + 1)}
                    aria-label={`Move ${path} to the right`}
                  >
                    <IconArrowDown size={14} />
                  </ActionIcon>
                </Group>
              </Group>
            ))}
            {hidden.map((path) => (
              <Checkbox
                size="xs"
                key={path}
                label={path}
                checked={false}
                onChange={() => onChange([...shown, path])}
              />
            ))}
          </Stack>
        </ScrollArea.Autosize>
        <form
          onSubmit={(event) => {
            event.preventDefault();
            const path = other.trim();
            if (path && !shown.includes(path)) onChange([...shown, path]);
            setOther('');
          }}
        >
          <TextInput
            mt="xs"
            size="xs"
            placeholder="address.city"
            aria-label="Add a column by field path"
            description="Type a field path and press Enter"
            value={other}
            onChange={(event) => setOther(event.currentTarget.value)}
          />
        </form>
        <Button mt="xs" size="compact-xs" variant="subtle" onClick={() => onChange(undefined)}>
          Reset columns
        </Button>
      </Popover.Dropdown>
    </Popover>
  );
}
