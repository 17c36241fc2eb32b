import { Alert, Button, Group, Stack, Text, TextInput, Title } from '@mantine/core';
import { type FormEvent, useState } from 'react';
import { isObject, type JsonObject, parse, stringify } from '../api/json';
import { Sample } from '../collections/ImportReport';
import { countOf, list, own } from '../documents/store';
import { Failure } from '../ui/Failure';
import { plural } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { useLatest } from '../ui/useLatest';
import { CallerInput, callerOf } from './CallerInput';
import { readableBy } from './policies';

/** Documents that are shown. */
const SHOWN = 10;

interface Seen {
  /** What policies add to every filter of this user. */
  policy: JsonObject | null;
  /** What the table goes on with. */
  search: { as: string; filter?: string };
  count: number;
  documents: JsonObject[];
}

/** Reads a collection with the rights of a chosen user. */
export function ViewAs({ collection }: { collection: string }) {
  const [caller, setCaller] = useState('');
  const [filter, setFilter] = useState('');
  const [seen, setSeen] = useState<Seen | 'closed' | null>(null);
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);
  const begin = useLatest();

  async function run(event: FormEvent) {
    event.preventDefault();
    const isLatest = begin();
    setBusy(true);
    setError(null);
    setSeen(null);
    try {
      const policy = await readableBy(collection, callerOf(caller));
      const found = policy === false ? 'closed' : await read(policy);
      if (isLatest()) setSeen(found);
    } catch (failure) {
      if (isLatest()) setError(failure);
    } finally {
      setBusy(false);
    }
  }

  async function read(policy: JsonObject | null): Promise<Seen> {
    const wanted = filter.trim() ? parse(filter) : {};
    if (!isObject(wanted))
      throw new Error('The filter must be a JSON object whose keys are field names');
    const both = policy ? { $and: [policy, wanted] } : wanted;
    const view = { filter: stringify(Object.keys(wanted).length === 0 && policy ? policy : both) };
    const [page, count] = await Promise.all([
      list(collection, view, null, undefined, SHOWN),
      countOf(collection, view),
    ]);
    const search = {
      as: caller.trim() || 'anon',
      ...(Object.keys(wanted).length > 0 ? { filter: stringify(wanted) } : {}),
    };
    return { policy, search, count, documents: page.items.map(own) };
  }

  return (
    <Stack className="card" p="sm" gap="sm" component="section">
      <Title order={2}>View as a user</Title>
      <form onSubmit={run}>
        <Group align="flex-end" gap="sm">
          <CallerInput
            value={caller}
            onChange={(to) => {
              setCaller(to);
              // What another user sees would stand below this one.
              begin();
              setSeen(null);
            }}
          />
          <TextInput
            size="xs"
            w={300}
            label="Filter"
            placeholder="all documents"
            value={filter}
            onChange={(event) => setFilter(event.currentTarget.value)}
          />
          <Button size="xs" type="submit" variant="default" loading={busy}>
            Run
          </Button>
        </Group>
      </form>
      {error !== null && <Failure error={error} title="Query failed" />}
      {seen === 'closed' && (
        <Alert color="orange" title="No access">
          <Text size="sm">No policy allows this user to read the collection.</Text>
        </Alert>
      )}
      {seen && seen !== 'closed' && (
        <Stack gap="xs" role="status">
          <Text size="sm">
            {plural(seen.count, 'document')} visible.{' '}
            {seen.policy ? (
              <>
                Policies add the filter <code>{stringify(seen.policy)}</code>
              </>
            ) : (
              'Policies do not hide any documents.'
            )}{' '}
            Field policies are not applied here.{' '}
            <PageLink
              to="/collections/$collection"
              params={{ collection }}
              search={seen.search}
              underline="always"
            >
              Open in the table
            </PageLink>
          </Text>
          {seen.documents.length > 0 && (
            <Sample collection={collection} documents={seen.documents} />
          )}
        </Stack>
      )}
    </Stack>
  );
}
