import { Alert, Button, Group, Progress, Stack, Text, Title } from '@mantine/core';
import { useMutation, useQueryClient } from '@tanstack/react-query';
import { useEditable } from '../frame/settings';
import { attempt, confirm } from '../ui/confirm';
import { plural } from '../ui/format';
import { useLeaveGuard } from '../ui/leaveGuard';
import type { HistoryEntry } from './history';
import { type MigrationProgress, resumeMigration, revertMigration } from './migrations';

/** The progress of the unfinished migration, and the buttons that resume or revert it. */
export function CurrentMigration(props: { progress: MigrationProgress; run: HistoryEntry['run'] }) {
  const { progress, run } = props;
  const { version, name, phase, step, step_count: steps, batches, affected } = progress;
  const client = useQueryClient();
  const editable = useEditable('sql');
  const { mutateAsync, isPending } = useMutation({
    mutationFn: (action: typeof resumeMigration) => action(progress),
    onSettled: () => void client.invalidateQueries(),
  });
  // The browser drives the steps.
  useLeaveGuard(isPending);
  const resume = () =>
    attempt(() => mutateAsync(resumeMigration), `Applied ${version}`, 'Could not resume');
  const revert = () =>
    confirm({
      title: `Revert migration ${version}?`,
      text:
        affected.length > 0
          ? `This restores the earlier definitions. If the migration has written rows, it also restores ${affected.join(', ')} from its snapshot, and later writes to these tables are discarded.`
          : 'This restores the earlier definitions. New tables and columns are dropped with their data.',
      action: 'Revert',
      message: `Reverted ${version}`,
      work: () => mutateAsync(revertMigration),
    });
  return (
    <Stack component="section" aria-label="Unfinished migration" className="card" p="md" gap="sm">
      <Group justify="space-between" gap="xs">
        <Title order={2} className="wrap">
          {version} {name} is {phase === 'reverting' ? 'being reverted' : 'unfinished'}
        </Title>
        {editable && (
          <Group gap="xs">
            <Button size="xs" variant="default" disabled={isPending} onClick={revert}>
              Revert
            </Button>
            {phase !== 'reverting' && (
              <Button size="xs" loading={isPending} onClick={resume}>
                Resume
              </Button>
            )}
          </Group>
        )}
      </Group>
      <Progress value={(100 * step) / Math.max(steps, 1)} aria-label="Finished steps" />
      <Text size="sm">
        {step} of {plural(steps, 'step')} finished
        {batches > 0 && `, and ${plural(batches, 'batch', 'batches')} of the next`}. Meanwhile,
        other schema changes are refused, and tables whose access it changes are unavailable to
        apps.
      </Text>
      <MigrationFailure run={run} />
    </Stack>
  );
}

/** The error of a run. `source` is the line at which its failing step starts. */
export function MigrationFailure(props: { run: HistoryEntry['run']; source?: string | undefined }) {
  if (!props.run?.failure) return null;
  const { line, message, sqlstate } = props.run.failure;
  return (
    <Alert color="red" className="wrap" title={line ? `Failed at line ${line}` : 'Failed'}>
      <Text size="sm">
        {message ?? 'Only owners and developers see the message.'}
        {sqlstate && ` (SQLSTATE ${sqlstate})`}
      </Text>
      {props.source && (
        <Text size="sm" mt={4} lineClamp={4}>
          <code>{props.source}</code>
        </Text>
      )}
    </Alert>
  );
}
