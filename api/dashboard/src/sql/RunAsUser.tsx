import { Alert, Button, Group, Text } from '@mantine/core';
import { IconUser } from '@tabler/icons-react';
import { CallerInput } from '../policies/CallerInput';

export const describeUser = (user: string): string =>
  user === 'anon' ? 'an anonymous caller' : user;

/** Shown while scripts run with a user's rights. An empty `value` is an anonymous caller. */
export function RunAsUser(props: { value: string; onChange: (to: string | undefined) => void }) {
  const { value, onChange } = props;
  return (
    <Alert
      color="orange"
      p="xs"
      icon={<IconUser size={18} />}
      role="group"
      aria-label="Run as user"
    >
      <Group align="flex-end" justify="space-between" gap="xs">
        <Text size="sm" flex="1 1 240px" style={{ overflowWrap: 'anywhere' }}>
          <b>Running as {describeUser(value.trim() || 'anon')}.</b> Policies and grants apply,
          scripts cannot write, and each run is audited.
        </Text>
        <CallerInput value={value} onChange={onChange} />
        <Button size="xs" variant="default" onClick={() => onChange(undefined)}>
          Back to admin
        </Button>
      </Group>
    </Alert>
  );
}
