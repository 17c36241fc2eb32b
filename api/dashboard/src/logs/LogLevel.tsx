import { Button, Text } from '@mantine/core';
import { queryOptions, useQuery, useQueryClient } from '@tanstack/react-query';
import { read, type Schemas, write } from '../api/request';
import { useEditable } from '../frame/settings';
import { attempt } from '../ui/confirm';
import { time } from '../ui/format';

const levels = queryOptions({
  queryKey: ['log-level'],
  queryFn: ({ signal }) => read<Schemas['LogLevels']>('/admin/log-level', signal),
  refetchInterval: 10_000,
});
const MINUTES = 10;

/** Has all nodes write more lines for a while. */
export function LogLevel() {
  const client = useQueryClient();
  const { data } = useQuery(levels);
  const editable = useEditable('collections');
  const until = Math.max(0, ...(data?.nodes.map(({ until_ms }) => until_ms ?? 0) ?? []));
  const change = (level: string | null) =>
    attempt(
      async () => {
        await write('PUT', '/admin/log-level', level ? { level, minutes: MINUTES } : { level });
        await client.invalidateQueries({ queryKey: levels.queryKey });
      },
      level
        ? `Debug logging enabled on all nodes for ${MINUTES} minutes`
        : 'Debug logging disabled',
      'Could not change the log level',
    );
  if (!data || !editable) return null;
  return until > 0 ? (
    <Button size="xs" variant="default" onClick={() => change(null)}>
      Disable debug logs
      <Text span size="xs" c="dimmed" ml={6}>
        (active until {time(until)})
      </Text>
    </Button>
  ) : (
    <Button size="xs" variant="default" onClick={() => change('debug')}>
      Enable debug logs for {MINUTES} minutes
    </Button>
  );
}
