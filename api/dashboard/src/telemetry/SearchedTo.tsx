import { Text } from '@mantine/core';
import { time } from '../ui/format';
import type { LogPage } from './records';

/** How far a list of records looked back, and which nodes are missing. */
export function SearchedTo({ pages }: { pages: LogPage[] | undefined }) {
  const last = pages?.at(-1);
  if (!last) return null;
  const silent = last.unanswered.join(', ');
  return (
    <>
      {silent && (
        <Text size="sm" className="warning">
          Node {silent} is not responding, so its logs are not shown.
        </Text>
      )}
      {last.searched_to && (
        <Text size="sm" c="dimmed">
          Searched back to {time(last.searched_to)}.
        </Text>
      )}
    </>
  );
}
