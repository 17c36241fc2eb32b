import { Alert, Button, Group, Stack, Text } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { createIndex } from '../collections/createIndex';
import { attempt } from '../ui/confirm';
import { type Fix, findFix } from './fixes';
import { type Policy, savePolicy, type Warning } from './policies';

/** The warnings about a policy that was just saved, each with a button that fixes it. */
export function PolicyWarnings(props: {
  collection: string;
  policy: Policy;
  warnings: Warning[];
  /** Receives the warnings that remain. */
  onChange: (warnings: Warning[]) => Promise<void>;
  onEdit: () => void;
}) {
  const { collection, policy, warnings, onChange } = props;
  const client = useQueryClient();
  const [busy, setBusy] = useState(false);

  async function apply(fix: Fix, warning: Warning) {
    async function work() {
      if ('policy' in fix)
        return onChange(await savePolicy(collection, { ...fix.policy } as JsonObject, policy.name));
      await createIndex(fix.index.collection, [fix.index.field]);
      await onChange(warnings.filter((other) => other !== warning));
      await client.invalidateQueries({ queryKey: ['collections'] });
    }
    setBusy(true);
    const message =
      'policy' in fix ? `Updated ${policy.name}` : `Building an index on ${fix.index.field}`;
    await attempt(work, message, 'Could not apply the fix');
    setBusy(false);
  }

  return (
    <Alert
      color="orange"
      title={`Review “${policy.name}”`}
      withCloseButton
      closeButtonLabel="Close"
      onClose={() => onChange([])}
    >
      <Stack gap="xs">
        {warnings.map((warning) => {
          const fix = findFix(warning, policy);
          // The button replaces the instructions that follow the semicolon.
          const text = fix ? `${warning.message.split('; ')[0]}.` : warning.message;
          return (
            <Group key={warning.code + warning.message} justify="space-between" gap="xs">
              <Text size="sm" flex="1 1 280px">
                {text.charAt(0).toUpperCase() + text.slice(1)}
              </Text>
              <Button
                size="xs"
                variant="default"
                disabled={busy}
                onClick={() => (fix ? apply(fix, warning) : props.onEdit())}
              >
                {fix?.label ?? 'Edit policy'}
              </Button>
            </Group>
          );
        })}
      </Stack>
    </Alert>
  );
}
