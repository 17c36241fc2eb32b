import { Autocomplete } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { isTextType } from '../tables/columnTypes';
import {
  findByName,
  formatName,
  listTargets,
  type QualifiedName,
  useDefinitions,
} from '../tables/relations';
import { count } from '../ui/format';
import { SEARCHED_ROWS_MAX, selectChoices } from './statements';
import { textRows } from './store';
import type { ValueInputProps } from './TypedInput';

const PAUSE_MS = 250;

/** Takes a key, and suggests rows of the referenced table by their key or name. */
export function ForeignKeyInput(
  props: ValueInputProps & { target: QualifiedName & { column: string } },
) {
  const { target, value } = props;
  const [typed, setTyped] = useState('');
  const [search] = useDebouncedValue(typed, PAUSE_MS);
  const columns = findByName(listTargets(useDefinitions()), target)?.columns ?? [];
  const textColumns = columns.filter(
    ({ name, type }) => name !== target.column && isTextType(type),
  );
  const title = textColumns.find(({ name }) => /name|title|email/i.test(name)) ?? textColumns[0];
  const { data = [], error } = useQuery({
    ...textRows(selectChoices(target, target.column, title?.name ?? target.column, search)),
    placeholderData: keepPreviousData,
  });
  const labels = new Map(data.map(([key, label]) => [key, label]));
  return (
    <Autocomplete
      aria-label={props.label}
      description={`Enter a key of ${formatName(target)}, or search its first ${count(SEARCHED_ROWS_MAX)} rows`}
      placeholder={value === undefined ? props.placeholder : ''}
      error={error?.message}
      data={[...labels.keys()].filter((key) => typeof key === 'string')}
      filter={({ options }) => options}
      renderOption={({ option }) => (
        <span className="wrap">
          <code>{option.value}</code> {title && labels.get(option.value)}
        </span>
      )}
      value={value ?? ''}
      onChange={(to) => {
        setTyped(to);
        props.onChange(to);
      }}
    />
  );
}
