import { Badge, Tooltip } from '@mantine/core';
import type { ReactNode } from 'react';
import { Empty } from '../ui/Empty';

/** What stands in the place of a table without rows. */
export function Nothing(props: {
  isFiltered: boolean;
  text: string | undefined;
  action: ReactNode;
}) {
  const { isFiltered, text, action } = props;
  const title = text
    ? `No results for “${text}”`
    : isFiltered
      ? 'No documents match the filter'
      : 'No documents yet';
  return (
    <Empty title={title} action={action}>
      {isFiltered
        ? 'Change or clear the filter.'
        : 'Select “New” to insert a document, or import a file.'}
    </Empty>
  );
}

/** Whether changes appear as they happen. */
export function Live({ live, past }: { live: boolean; past: boolean }) {
  if (past)
    return (
      <Badge color="orange" variant="light" tt="none">
        historical
      </Badge>
    );
  return (
    <Tooltip label={live ? 'Changes appear in real time' : 'Connecting to the change feed'}>
      <Badge color={live ? 'green' : 'gray'} variant="dot" tt="none" fw={500} role="status">
        {live ? 'live' : 'connecting'}
      </Badge>
    </Tooltip>
  );
}
