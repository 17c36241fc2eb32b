import { Anchor, Button, Group, Popover, Stack, Text } from '@mantine/core';
import { IconClockExclamation } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { useCallback, useEffect, useState } from 'react';
import {
  abandonedEdits,
  discardEdit,
  hasUnkeptEdits,
  type NamedEdit,
  onEdits,
  pendingEdits,
  releaseEdits,
  resumeEdit,
} from '../api/pendingEdits';
import { sendEdit } from '../api/request';
import { plural, time } from '../ui/format';
import { useLeaveGuard } from '../ui/leaveGuard';
import { done } from '../ui/notify';
import { editedTitle } from './editedTitle';
import { editedDocument, editTitle } from './editTitle';

/** How often edits are looked for whose page is gone. */
const LOOK_MS = 3_000;

/** Edits that the cluster has not answered yet, on every page; nothing while there are none. */
export function WaitingEdits() {
  const client = useQueryClient();
  const [edits, setEdits] = useState(pendingEdits);
  useLeaveGuard(edits.length > 0 && hasUnkeptEdits());

  const resume = useCallback(
    async (edit: NamedEdit) => {
      if (!(await resumeEdit(edit, sendEdit))) return;
      const target = editedDocument(edit.path);
      const title = target && client.getQueryData(editedTitle(target).queryKey);
      done(`Saved: ${editTitle(edit, title)}`);
      await client.invalidateQueries();
    },
    [client],
  );

  useEffect(() => {
    const look = () => {
      for (const edit of abandonedEdits()) void resume(edit);
    };
    look();
    const timer = setInterval(look, LOOK_MS);
    const stop = onEdits(() => setEdits(pendingEdits()));
    window.addEventListener('pagehide', releaseEdits);
    return () => {
      clearInterval(timer);
      stop();
      window.removeEventListener('pagehide', releaseEdits);
    };
  }, [resume]);

  if (edits.length === 0) return null;
  const refused = edits.filter((edit) => edit.refused).length;
  const label = refused > 0 ? `${plural(refused, 'edit')} not saved` : waiting(edits.length);
  return (
    <Popover width={360} position="bottom-end" withArrow>
      <Popover.Target>
        <Button
          aria-label={label}
          size="compact-sm"
          variant="light"
          color={refused > 0 ? 'red' : 'orange'}
          leftSection={<IconClockExclamation size={14} />}
        >
          <Text span inherit visibleFrom="sm">
            {label}
          </Text>
          <Text span inherit hiddenFrom="sm">
            {edits.length}
          </Text>
        </Button>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="sm" mah="60vh" style={{ overflow: 'auto' }}>
          <Text size="sm" c="dimmed">
            Queued edits survive a reload and are sent automatically when the cluster is reachable.
          </Text>
          {edits.map((edit) => (
            <WaitingEdit key={edit.id} edit={edit} onResume={() => resume(edit)} />
          ))}
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}

const waiting = (count: number) => `${plural(count, 'edit')} queued`;

function WaitingEdit({ edit, onResume }: { edit: NamedEdit; onResume: () => void }) {
  const target = editedDocument(edit.path);
  const { data: title } = useQuery({
    ...editedTitle(target ?? { collection: '', id: '' }),
    enabled: target !== undefined,
  });
  const name = editTitle(edit, title);
  return (
    <Stack gap={4} component="section" aria-label={name}>
      <Text size="sm" fw={500} style={{ overflowWrap: 'anywhere' }}>
        {target ? (
          <Anchor
            component={Link}
            to={`/collections/${encodeURIComponent(target.collection)}`}
            search={{ doc: target.id } as never}
          >
            {name}
          </Anchor>
        ) : (
          name
        )}
      </Text>
      <Text size="xs" c="dimmed">
        edited {time(edit.at)}
      </Text>
      {edit.refused && (
        <Text size="sm" className="failure" style={{ overflowWrap: 'anywhere' }}>
          Not saved: {edit.refused}
        </Text>
      )}
      <Group gap="xs">
        <Button size="compact-xs" onClick={onResume}>
          Try again
        </Button>
        <Button size="compact-xs" variant="default" onClick={() => discardEdit(edit)}>
          Discard
        </Button>
      </Group>
    </Stack>
  );
}
