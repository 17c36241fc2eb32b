import { Autocomplete, Button, Group, Radio, Select, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { collections } from '../api/queries';
import { exchange, step, write } from '../api/request';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import { collectionFields } from './fields';
import { type Policy, savePolicy, type Warning } from './policies';
import { freeName, RULES, type Rule, ruleDefaults, ruleOf, rulePolicy, sentence } from './rules';

/** Adds defaults to those that the collection has, unless SQL defines its defaults. */
async function addDefaults(collection: string, added: JsonObject) {
  if (Object.keys(added).length === 0) return;
  const path = `/admin/collections/${step(collection)}`;
  const { defaults, defined_in_sql } = await exchange<{
    defaults?: JsonObject;
    defined_in_sql?: boolean;
  }>('GET', path);
  if (defined_in_sql) return;
  await write('PATCH', path, { defaults: { ...defaults, ...added } });
}

/** Creates or changes a policy that is one of the usual rules, without a filter to write. */
export function RuleForm(props: {
  collection: string;
  policy: Partial<Policy>;
  /** Names of policies. */
  taken: string[];
  onClose: () => void;
  onSaved: (warnings: Warning[]) => Promise<void>;
  /** Opens the policy with its filters. */
  onFilters: (policy: Partial<Policy>) => void;
}) {
  const { collection, policy, taken, onClose, onSaved, onFilters } = props;
  const exists = policy.name !== undefined;
  const known = ruleOf(policy);
  const [kind, setKind] = useState<Rule['kind']>(known?.kind ?? 'own');
  const [field, setField] = useState(known && 'field' in known ? known.field : undefined);
  const team = known?.kind === 'team' ? known : undefined;
  const [members, setMembers] = useState(team?.members ?? 'members');
  const [teamField, setTeamField] = useState(team?.team ?? 'team');
  const [userField, setUserField] = useState(team?.user ?? 'user');
  const all = useQuery(collections).data ?? [];
  const others = all.map(({ name }) => name);
  const isSqlTable = all.some(({ name, defined_in_sql }) => name === collection && defined_in_sql);
  const own = useQuery(collectionFields(collection)).data?.names ?? [];
  const ofMembers = useQuery({
    ...collectionFields(members),
    enabled: kind === 'team' && others.includes(members),
  }).data?.names;

  const byField = (field ?? (kind === 'team' ? 'team' : 'owner')).trim();
  const rule: Rule =
    kind === 'team'
      ? { kind, field: byField, members, team: teamField.trim(), user: userField.trim() }
      : kind === 'own'
        ? { kind, field: byField }
        : { kind };
  const made = rulePolicy(rule);
  const body = {
    ...made,
    name: policy.name ?? freeName(made.name, taken),
    enabled: policy.enabled ?? true,
  };

  async function submit() {
    const warnings = await savePolicy(collection, body, policy.name);
    await addDefaults(collection, ruleDefaults(rule));
    done(`Saved ${body.name}`);
    await onSaved(warnings);
  }

  return (
    <FormModal
      opened
      onClose={onClose}
      title={exists ? `Rule “${policy.name}”` : `New rule for ${collection}`}
      submit="Save"
      failed="Could not save"
      onSubmit={submit}
      size="lg"
      choices={{
        Field: choice(field ?? '', (to) => setField(to || undefined)),
        Members: choice(members, setMembers),
        'Team field': choice(teamField, setTeamField),
        'User field': choice(userField, setUserField),
      }}
    >
      <Radio.Group label="Access rule" value={kind} onChange={(to) => setKind(to as Rule['kind'])}>
        <Stack gap="xs" mt={4}>
          {RULES.map(({ kind: value, title, about }) => (
            <Radio key={value} value={value} label={title} description={about} />
          ))}
        </Stack>
      </Radio.Group>
      {(kind === 'own' || kind === 'team') && (
        <Autocomplete
          label={kind === 'own' ? 'User ID field' : 'Team ID field'}
          description={`In ${collection}`}
          data={own}
          value={byField}
          onChange={setField}
          required
        />
      )}
      {kind === 'team' && (
        <Group grow align="flex-start">
          <Select
            label="Members"
            description="Collection with one document per member"
            data={[...new Set([...others, members])].sort()}
            value={members}
            onChange={(to) => setMembers(to ?? 'members')}
            allowDeselect={false}
            searchable
          />
          <Autocomplete
            label="Team field"
            description={`In ${members}`}
            data={ofMembers ?? []}
            value={teamField}
            onChange={setTeamField}
            required
          />
          <Autocomplete
            label="User field"
            description="Contains the user ID"
            data={ofMembers ?? []}
            value={userField}
            onChange={setUserField}
            required
          />
        </Group>
      )}
      <Text size="sm" role="status">
        {sentence(body)}
        {kind === 'own' && !isSqlTable && ` New documents get ${byField} automatically.`}
        {kind === 'team' &&
          !others.includes(members) &&
          ` The collection ${members} does not exist yet, so no user belongs to a team.`}
      </Text>
      <Button
        variant="subtle"
        size="compact-sm"
        style={{ alignSelf: 'flex-start' }}
        onClick={() => onFilters(exists ? { ...policy, ...body } : { ...body, name: '' })}
      >
        Write custom filters
      </Button>
    </FormModal>
  );
}
