import { Button, Group, Text } from '@mantine/core';
import { count } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import type { Condition, SearchScope } from './useCondition';
import { ViewNote } from './ViewNote';

/** Names in a sentence; the rest as a number. */
const NAMED_MAX = 4;

function named(paths: string[]): string {
  const more = paths.length - NAMED_MAX;
  return more > 0
    ? `${paths.slice(0, NAMED_MAX).join(', ')} and ${more} more`
    : paths.join(', ').replace(/, ([^,]*)$/, ' and $1');
}

/** Says so when a search did not look everywhere, and how to go on. */
export function SearchNotice(props: {
  collection: string;
  search: SearchScope | undefined;
  onWhole: () => void;
}) {
  const { collection, search, onWhole } = props;
  if (!search) return null;
  const { byWords, byIndex, part, left, looked } = search;
  if (byWords) {
    return (
      <Group gap="xs" role="note">
        <Text size="sm">Full-text search in {named(looked)}.</Text>
        <Button size="compact-xs" variant="default" onClick={onWhole}>
          Search all fields
        </Button>
      </Group>
    );
  }
  if (byIndex) {
    return (
      <Text size="sm" role="note">
        Full scans are disabled for this collection.{' '}
        {looked.length > 0
          ? `The search matches only case-sensitive prefixes of ${named(looked)}.`
          : 'No string field is indexed, so the search matches only IDs.'}{' '}
        <PageLink
          size="sm"
          underline="always"
          to="/collections/$collection"
          params={{ collection }}
          search={{ tab: looked.length > 0 ? 'settings' : 'indexes' }}
        >
          {looked.length > 0 ? 'Allow full scans' : 'Create an index'}
        </PageLink>
      </Text>
    );
  }
  if (!part && left.length === 0) return null;
  return (
    <Group gap="xs" role="note">
      <Text size="sm">
        {part &&
          `Searched the first ${count(part.looked)} of ${count(part.total)} documents, in ID order. `}
        {left.length > 0 && `Searched ${named(looked)}. Use “Filter” to search ${named(left)}.`}
      </Text>
      {part && (
        <Button size="compact-xs" variant="default" onClick={onWhole}>
          Search all documents
        </Button>
      )}
    </Group>
  );
}

/** Says that the table shows what a user sees, and leads back to everything. */
export function SeenBy(props: { as: string; policy: Condition['policy']; onEnd: () => void }) {
  const { as, policy, onEnd } = props;
  const who = as === 'anon' ? 'an anonymous user' : as;
  return (
    <ViewNote end="Show all documents" onEnd={onEnd}>
      {policy === false ? (
        <>
          No documents are visible: no policy allows <b>{who}</b> to read this collection.
        </>
      ) : (
        <>
          Showing the documents that <b>{who}</b> can read
          {policy === null && ': policies do not hide any'}.
        </>
      )}
    </ViewNote>
  );
}
