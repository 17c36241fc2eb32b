import { Group, Pagination } from '@mantine/core';
import { type ReactNode, useState } from 'react';
import { FilterInput } from './FilterInput';

const PAGE_ITEMS = 100;

/**
 * Shows a long list one page at a time, with a filter by name. A list that fits on one page has no
 * controls.
 */
export function usePagedList<T>(
  items: T[],
  label: string,
  name: (item: T) => string,
): { shown: T[]; controls: ReactNode } {
  const [filter, setFilter] = useState('');
  const [wantedPage, setPage] = useState(1);
  if (items.length <= PAGE_ITEMS) return { shown: items, controls: null };

  const matching = items.filter((item) => name(item).toLowerCase().includes(filter.toLowerCase()));
  const pageCount = Math.max(1, Math.ceil(matching.length / PAGE_ITEMS));
  const page = Math.min(wantedPage, pageCount);
  const changeFilter = (text: string) => {
    setFilter(text);
    setPage(1);
  };
  const controls = (
    <Group justify="space-between" align="end" gap="xs" p={4}>
      <FilterInput label={label} value={filter} onChange={changeFilter} />
      <Pagination
        size="xs"
        total={pageCount}
        value={page}
        onChange={setPage}
        getControlProps={(control) => ({ 'aria-label': `Go to the ${control} page` })}
      />
    </Group>
  );
  return { shown: matching.slice((page - 1) * PAGE_ITEMS, page * PAGE_ITEMS), controls };
}
