import { Group, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { backups } from '../backups/backups';
import { Failure } from '../ui/Failure';
import { bytes, duration } from '../ui/format';
import { PageLink } from '../ui/PageLink';

/** The last good backup. */
export function Backups() {
  const { data, error } = useQuery(backups);
  if (!data) return <Failure error={error} title="Failed to load the backup status" />;
  return (
    <Stack className="card" p="sm" gap="xs" component="section">
      <Group justify="space-between">
        <Title order={2}>Backups</Title>
        <PageLink to="/backups" size="sm">
          Create, verify, restore
        </PageLink>
      </Group>
      <Text size="sm">
        {data.last
          ? `The last backup is ${duration(Date.now() - data.last.time_ms)} old (${bytes(data.last.bytes)}).`
          : 'There is no backup of this cluster yet.'}
      </Text>
    </Stack>
  );
}
