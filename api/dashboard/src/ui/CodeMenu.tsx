import { Button, Modal, Stack, Tabs, Text } from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { IconCode } from '@tabler/icons-react';
import { ADDRESS } from '../api/site';
import { Code } from './Code';
import { type Call, curl, javascript, python } from './snippets';

/** The request behind what is shown, as code to copy. */
export function CodeMenu({ call }: { call: Call }) {
  const [opened, modal] = useDisclosure();
  return (
    <>
      <Button size="xs" variant="default" leftSection={<IconCode size={14} />} onClick={modal.open}>
        Code
      </Button>
      <Modal
        opened={opened}
        onClose={modal.close}
        title="Equivalent code"
        size="lg"
        closeButtonProps={{ 'aria-label': 'Close' }}
      >
        <Snippets call={call} />
      </Modal>
    </>
  );
}

export function Snippets({ call }: { call: Call }) {
  const all = {
    curl: curl(call, ADDRESS),
    JavaScript: javascript(call, ADDRESS),
    Python: python(call, ADDRESS),
    ...(call.command ? { aerodb: `export AERODB_URL=${ADDRESS}\n${call.command}` } : {}),
  };
  return (
    <Stack gap="xs">
      <Text size="sm" c="dimmed">
        The key is read from <code>AERODB_TOKEN</code>.
      </Text>
      <Tabs defaultValue="curl">
        <Tabs.List mb="xs">
          {Object.keys(all).map((name) => (
            <Tabs.Tab key={name} value={name}>
              {name}
            </Tabs.Tab>
          ))}
        </Tabs.List>
        {Object.entries(all).map(([name, text]) => (
          <Tabs.Panel key={name} value={name}>
            <Code text={text} label={name} />
          </Tabs.Panel>
        ))}
      </Tabs>
    </Stack>
  );
}
