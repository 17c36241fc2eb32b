import { Autocomplete, Group, Select, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { collections } from '../api/queries';
import { collectionFields } from './fields';
import type { RuleInput } from './policyInput';
import { type Rule, rulePolicy, sentence } from './rules';

/** The inputs of a policy template, and a summary of its effect. */
export function RuleFields(props: {
  collection: string;
  rule: Rule;
  input: RuleInput;
  onChange: (change: Partial<RuleInput>) => void;
}) {
  const { collection, rule, input, onChange } = props;
  const { members } = input;
  const all = useQuery(collections).data ?? [];
  const others = all.map(({ name }) => name);
  const isSqlTable = all.some(({ name, defined_in_sql }) => name === collection && defined_in_sql);
  const own = useQuery(collectionFields(collection)).data?.names ?? [];
  const ofMembers =
    useQuery({
      ...collectionFields(members),
      enabled: rule.kind === 'team' && others.includes(members),
    }).data?.names ?? [];
  return (
    <>
      {rule.kind === 'own' && (
        <Autocomplete
          label="User ID field"
          description={`In ${collection}`}
          data={own}
          value={input.ownerField}
          onChange={(ownerField) => onChange({ ownerField })}
          required
        />
      )}
      {rule.kind === 'team' && (
        <>
          <Autocomplete
            label="Team ID field"
            description={`In ${collection}`}
            data={own}
            value={input.teamField}
            onChange={(teamField) => onChange({ teamField })}
            required
          />
          <Group grow align="flex-end">
            <Select
              label="Members"
              description="One document per member"
              data={[...new Set([...others, members])].sort()}
              value={members}
              onChange={(to) => onChange({ members: to ?? 'members' })}
              allowDeselect={false}
              searchable
            />
            <Autocomplete
              label="Team field"
              description={`In ${members}`}
              data={ofMembers}
              value={input.membersTeam}
              onChange={(membersTeam) => onChange({ membersTeam })}
              required
            />
            <Autocomplete
              label="User field"
              description="Contains the user ID"
              data={ofMembers}
              value={input.membersUser}
              onChange={(membersUser) => onChange({ membersUser })}
              required
            />
          </Group>
        </>
      )}
      <Text size="sm" role="status">
        {sentence(rulePolicy(rule))}
        {rule.kind === 'own' && !isSqlTable && ` New documents get ${rule.field} automatically.`}
        {rule.kind === 'team' &&
          !others.includes(members) &&
          ` The collection ${members} does not exist yet, so no user belongs to a team.`}
      </Text>
    </>
  );
}
