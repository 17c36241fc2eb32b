import { Button, List, Loader, Modal, Stack, Text, ThemeIcon } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconCheck, IconX } from '@tabler/icons-react';
import { useMutation, useQuery, useQueryClient } from '@tanstack/react-query';
import { cluster, type Node } from '../api/queries';
import { read, type Schemas, write } from '../api/request';
import { DialogActions } from '../ui/DialogActions';
import { Failure } from '../ui/Failure';
import { duration } from '../ui/format';
import { done } from '../ui/notify';

/** Makes a replica the leader: its conditions with their values first, then the change itself. */
export function Promote({ node }: { node: Node }) {
  const [opened, modal] = useDisclosure();
  return (
    <>
      <Button size="xs" variant="default" onClick={modal.open}>
        Promote to leader …
      </Button>
      <Modal
        opened={opened}
        onClose={modal.close}
        title={`Promote node ${node.id} to leader`}
        closeButtonProps={{ 'aria-label': 'Close' }}
      >
        <Wizard node={node} onDone={modal.close} />
      </Modal>
    </>
  );
}

function Wizard({ node, onDone }: { node: Node; onDone: () => void }) {
  const client = useQueryClient();
  const { data, error } = useQuery({
    queryKey: ['promotion', node.id],
    queryFn: ({ signal }) =>
      read<Schemas['Promotion']>(`/cluster/nodes/${node.id}/promotion`, signal),
    refetchInterval: 1_000,
  });
  const promote = useMutation({
    mutationFn: () => write<Schemas['Promoted']>('POST', `/cluster/nodes/${node.id}/promote`),
    onSuccess: async ({ value }) => {
      await client.invalidateQueries({ queryKey: cluster.queryKey });
      done(`Node ${value.leader} is now the leader (took ${duration(value.took_ms)})`);
      onDone();
    },
  });
  return (
    <Stack>
      <Text size="sm">
        In-flight requests succeed, and no acknowledged write is lost. Writes pause for a few
        hundred milliseconds.
      </Text>
      {!data && !error && <Loader size="sm" />}
      {error && <Failure error={error} />}
      <List spacing="xs" size="sm" center listStyleType="none">
        {data?.checks.map((check) => (
          <List.Item
            key={check.name}
            icon={
              <ThemeIcon size={20} radius="xl" color={check.ok ? 'green.8' : 'red.8'}>
                {check.ok ? (
                  <IconCheck size={14} aria-label="Passed:" />
                ) : (
                  <IconX size={14} aria-label="Failed:" />
                )}
              </ThemeIcon>
            }
          >
            {check.detail}
          </List.Item>
        ))}
      </List>
      {promote.error && <Failure error={promote.error} title="The leader did not change" />}
      <DialogActions>
        <Button variant="default" onClick={onDone}>
          Cancel
        </Button>
        <Button
          disabled={!data?.eligible}
          loading={promote.isPending}
          onClick={() => promote.mutate()}
          data-autofocus
        >
          Promote to leader
        </Button>
      </DialogActions>
    </Stack>
  );
}
