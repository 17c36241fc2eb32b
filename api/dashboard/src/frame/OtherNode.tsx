import { Badge, Button, Popover, Stack, Text } from '@mantine/core';
import { useSyncExternalStore } from 'react';
import { isAtOtherNode, nodeAddress, onMove } from '../api/members';
import { exchange } from '../api/request';
import { PREFIX } from '../api/site';
import { failed } from '../ui/notify';

/** Says that the page goes on with another node than the one that served it. */
export function OtherNode() {
  const isAway = useSyncExternalStore(onMove, isAtOtherNode);
  if (!isAway) return null;

  /** The other node's page, signed in by a code that works once. */
  async function open() {
    const address = nodeAddress();
    const path = location.pathname.slice(PREFIX.length) + location.search;
    // Opened at once: browsers block windows that come after a wait.
    const page = window.open('about:blank');
    if (page) page.opener = null;
    try {
      const { code } = await exchange<{ code: string }>('POST', '/admin/sign-in-codes');
      if (page) page.location.href = `${address}${path}#code=${code}`;
    } catch (error) {
      page?.close();
      failed(error, 'Could not open the page');
    }
  }

  return (
    <Popover width={320} position="bottom-start" withArrow>
      <Popover.Target>
        <Badge
          component="button"
          color="orange"
          variant="dot"
          tt="none"
          fw={500}
          style={{ cursor: 'pointer', flexShrink: 0 }}
          visibleFrom="sm"
        >
          using another node
        </Badge>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="sm">
          <Text size="sm">
            {location.host}, which served this page, is not responding. Requests now go to{' '}
            {new URL(nodeAddress()).host}. Do not reload the page until the original node is back.
          </Text>
          <Button size="compact-sm" variant="default" onClick={open}>
            Reload from that node
          </Button>
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}
