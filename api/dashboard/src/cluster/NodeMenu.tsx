import { ActionIcon, Menu } from '@mantine/core';
import { IconDots } from '@tabler/icons-react';
import { useQueryClient } from '@tanstack/react-query';
import { cluster, type Node } from '../api/queries';
import { write } from '../api/request';
import { confirm } from '../ui/confirm';

/** Planned work on a node. */
interface Work {
  action: string;
  /** What is said once it has begun. */
  message: string;
  about: string;
  method: 'POST' | 'DELETE';
  path: string;
}

/** Planned work on a node: pause and resume, drain, restart, remove. */
export function NodeMenu({ node }: { node: Node }) {
  const client = useQueryClient();
  const path = `/cluster/nodes/${node.id}`;
  const isUp = node.state !== 'unreachable';
  const isPaused = node.state === 'paused';

  const all: (Work | false)[] = [
    isUp &&
      !isPaused && {
        action: 'Pause',
        message: `Node ${node.id} is paused`,
        about:
          'The node rejects application requests until you resume it. It continues to replicate and vote.',
        method: 'POST',
        path: `${path}/pause`,
      },
    isPaused && {
      action: 'Resume',
      message: `Node ${node.id} has resumed`,
      about: 'The node serves application requests again.',
      method: 'POST',
      path: `${path}/resume`,
    },
    isUp && {
      action: 'Drain',
      message: `Node ${node.id} is being drained`,
      about:
        'The node transfers leadership and closes its connections. It serves no requests until it is restarted.',
      method: 'POST',
      path: `${path}/drain`,
    },
    isUp && {
      action: 'Restart',
      message: `Node ${node.id} is restarting`,
      about: 'The node is drained and then restarts with the currently installed binary.',
      method: 'POST',
      path: `${path}/restart`,
    },
    isUp && {
      action: 'Scrub',
      message: `Scrub of node ${node.id} started`,
      about:
        'The node verifies all its data in the background, and repairs any corruption from the other nodes. A repair may restart it.',
      method: 'POST',
      path: `${path}/scrub`,
    },
    {
      action: 'Remove',
      message: `Node ${node.id} is being removed`,
      about: 'The node is removed permanently. Its ID and its data directory cannot be reused.',
      method: 'DELETE',
      path,
    },
  ];
  const offered = all.filter((work): work is Work => work !== false);
  if (offered.length === 0) return null;

  const ask = ({ action, message, about, method, path }: Work) =>
    confirm({
      title: `${action} node ${node.id}?`,
      text: about,
      action,
      message,
      harmless: method === 'POST',
      work: async () => {
        await write(method, path);
        await client.invalidateQueries({ queryKey: cluster.queryKey });
      },
    });

  return (
    <Menu position="bottom-end">
      <Menu.Target>
        <ActionIcon
          variant="subtle"
          color="gray"
          size="sm"
          aria-label={`Actions for node ${node.id}`}
        >
          <IconDots size={16} />
        </ActionIcon>
      </Menu.Target>
      <Menu.Dropdown>
        {offered.map((work) => (
          <Menu.Item
            key={work.action}
            {...(work.method === 'DELETE' ? { color: 'red' } : {})}
            onClick={() => ask(work)}
          >
            {work.action} …
          </Menu.Item>
        ))}
      </Menu.Dropdown>
    </Menu>
  );
}
