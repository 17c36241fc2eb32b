import { Button, Group, NativeSelect, Pill, TextInput } from '@mantine/core';
import { type FormEvent, useState } from 'react';
import { OPERATORS, type RowFilter, takesValue } from './statements';

const EXAMPLES: Record<string, string> = { like: '%Text%', ilike: '%text%', in: 'a, b, c' };

/** The conditions that all listed rows meet. */
export function RowFilters(props: {
  columns: string[];
  filters: RowFilter[];
  onChange: (filters: RowFilter[]) => void;
}) {
  const { columns, filters, onChange } = props;
  const [[column, operator, value], setNext] = useState<RowFilter>([columns[0] ?? '', '=', '']);
  function add(event: FormEvent) {
    event.preventDefault();
    onChange([...filters, [column, operator, takesValue(operator) ? value : '']]);
    setNext([column, operator, '']);
  }
  return (
    <form onSubmit={add}>
      <Group gap={6}>
        <NativeSelect
          size="xs"
          w={130}
          aria-label="Filter column"
          data={columns}
          value={column}
          onChange={(event) => setNext([event.currentTarget.value, operator, value])}
        />
        <NativeSelect
          size="xs"
          aria-label="Filter operator"
          data={OPERATORS}
          value={operator}
          onChange={(event) => setNext([column, event.currentTarget.value, value])}
        />
        <TextInput
          size="xs"
          w={160}
          aria-label="Filter value"
          placeholder={EXAMPLES[operator] ?? 'Value'}
          disabled={!takesValue(operator)}
          value={value}
          onChange={(event) => setNext([column, operator, event.currentTarget.value])}
        />
        <Button size="xs" variant="default" type="submit">
          Add filter
        </Button>
        {filters.map((filter, index) => (
          <Pill
            // biome-ignore lint/suspicious/noArrayIndexKey: filters can repeat
            key={index}
            maw={320}
            bg="var(--selected)"
            withRemoveButton
            removeButtonProps={{
              'aria-label': `Remove filter ${filter.join(' ')}`,
              'aria-hidden': false,
              tabIndex: 0,
            }}
            onRemove={() => onChange(filters.toSpliced(index, 1))}
          >
            {filter.join(' ')}
          </Pill>
        ))}
      </Group>
    </form>
  );
}
