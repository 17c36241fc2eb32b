import { Stack, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { type Line, lines } from './functions';
import { Lines } from './Lines';

/** Puts the newest invocation first. Its own lines, such as a stack trace, keep their order. */
function orderByInvocation(oldestFirst: Line[]): Line[] {
  const invocations = new Map<string, Line[]>();
  for (const line of oldestFirst) {
    const printed = invocations.get(line.request_id) ?? [];
    printed.push(line);
    invocations.set(line.request_id, printed);
  }
  return [...invocations.values()].reverse().flat();
}

/** What a function printed, on all nodes. */
export function Logs({ name }: { name: string }) {
  const { data, error } = useQuery(lines(name));
  const [search, setSearch] = useState('');
  const wanted = search.trim().toLowerCase();
  const shown = data?.filter(
    ({ text, request_id }) => text.toLowerCase().includes(wanted) || request_id === wanted,
  );
  if (error) return <Failure error={error} />;
  if (data?.length === 0)
    return <Empty title="No recent logs">The output of console.log appears here.</Empty>;
  return (
    <Stack gap="sm">
      <TextInput
        size="xs"
        maw={360}
        aria-label="Search logs"
        placeholder="Text or request ID"
        value={search}
        onChange={(event) => setSearch(event.currentTarget.value)}
      />
      <Lines lines={orderByInvocation(shown ?? [])} label={`Logs of ${name}`} />
    </Stack>
  );
}
