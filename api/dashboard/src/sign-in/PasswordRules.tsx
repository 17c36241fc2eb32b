import { Checkbox, Group, NumberInput, Stack, Switch, TagsInput, Text, Title } from '@mantine/core';
import { GROUPS, inWords, type PasswordPolicy, refusals, refusedSetting } from './passwords';

/** Rules of passwords, and the sentence that users read before they choose one. */
export function PasswordRules(props: {
  policy: PasswordPolicy;
  onChange: (policy: PasswordPolicy) => void;
  editable: boolean;
}) {
  const { policy, onChange, editable } = props;
  const { refusesCommon, own } = refusals(policy.refused);
  const set = (change: Partial<PasswordPolicy>) => onChange({ ...policy, ...change });
  const required = policy.required_characters;
  const others = required.filter((group) => !GROUPS.some(({ characters }) => characters === group));
  return (
    <Stack gap="sm" className="card" p="sm" component="section" aria-labelledby="passwords">
      <Title order={2} id="passwords">
        Passwords
      </Title>
      <NumberInput
        label="Minimum length"
        min={1}
        max={128}
        w={180}
        value={policy.min_length}
        onChange={(to) => set({ min_length: Number(to) || 1 })}
        disabled={!editable}
      />
      <Checkbox.Group
        label="Required characters"
        value={required}
        onChange={(to) => set({ required_characters: to })}
      >
        <Group gap="md" mt={6}>
          {[
            ...GROUPS,
            ...others.map((group) => ({ label: `One of ${group}`, characters: group })),
          ].map(({ label, characters }) => (
            <Checkbox key={characters} value={characters} label={label} disabled={!editable} />
          ))}
        </Group>
      </Checkbox.Group>
      <Switch
        label="Reject common passwords, such as “password1”"
        checked={refusesCommon}
        onChange={(event) => set({ refused: refusedSetting(event.currentTarget.checked, own) })}
        disabled={!editable}
      />
      <TagsInput
        label="Additional blocked passwords"
        description="For example, your company name. Press Enter after each one."
        value={own}
        onChange={(to) => set({ refused: refusedSetting(refusesCommon, to) })}
        disabled={!editable}
      />
      <Text size="sm" c="dimmed">
        Users see: “{inWords(policy)}”
      </Text>
    </Stack>
  );
}
