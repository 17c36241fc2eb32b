import { Badge, Button, Group, Stack, Switch, Table, Text, Title } from '@mantine/core';
import { IconPlus } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { stringify } from '../api/json';
import { attempt, confirm } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { PolicyForm } from './PolicyForm';
import { PolicyWarnings } from './PolicyWarnings';
import {
  changePolicy,
  dropPolicy,
  OPERATIONS,
  type Operation,
  type Policy,
  policies,
  rightOf,
  rolesOf,
  type Warning,
} from './policies';
import { freeName, ruleOf, sentence } from './rules';
import { Trial } from './Trial';
import { ViewAs } from './ViewAs';

const NAMES: Record<Operation, string> = {
  select: 'Read',
  insert: 'Insert',
  update: 'Update',
  delete: 'Delete',
};
const ROLES: Record<string, string> = { anon: 'Anonymous', authenticated: 'Signed-in users' };

/** Who may do what with the documents of a collection. */
export function Policies({ collection, editable }: { collection: string; editable: boolean }) {
  const client = useQueryClient();
  const { data, error } = useQuery(policies(collection));
  const [form, setForm] = useState<{ stored?: Policy; initial?: Partial<Policy> } | null>(null);
  const [review, setReview] = useState<{ name: string; warnings: Warning[] }>();
  const reload = () => client.invalidateQueries({ queryKey: ['policies', collection] });
  if (error) return <Failure error={error} />;
  if (!data) return null;

  const taken = data.map(({ name }) => name);
  const reviewed = data.find(({ name }) => name === review?.name);
  const saved = async (name: string, warnings: Warning[]) => {
    await reload();
    setReview({ name, warnings });
  };
  const create = editable && (
    <Button size="xs" leftSection={<IconPlus size={14} />} onClick={() => setForm({})}>
      New policy
    </Button>
  );

  return (
    <Stack>
      {data.length === 0 ? (
        <Empty title="No policies yet" action={create}>
          Only admins, service keys and scoped keys have access. Users and anonymous callers need a
          policy.
        </Empty>
      ) : (
        <Group justify="space-between" gap="xs">
          <Text size="sm" c="dimmed">
            Users and anonymous callers can do only what a policy allows.
          </Text>
          {create}
        </Group>
      )}
      {reviewed && review && review.warnings.length > 0 && (
        <PolicyWarnings
          collection={collection}
          policy={reviewed}
          warnings={review.warnings}
          onChange={(warnings) => saved(reviewed.name, warnings)}
          onEdit={() => setForm({ stored: reviewed })}
        />
      )}
      <Grid
        policies={data}
        onNew={
          editable
            ? (role, operation) =>
                setForm({
                  initial: {
                    name: freeName(`${role} ${operation}`, taken),
                    roles: [role],
                    operation,
                  },
                })
            : undefined
        }
      />
      {data.length > 0 && (
        <List
          policies={data}
          editable={editable}
          onEdit={(stored) => setForm({ stored })}
          onEnable={(policy, enabled) =>
            attempt(
              async () => {
                await changePolicy(collection, policy.name, { enabled });
                await reload();
              },
              `${policy.name} is ${enabled ? 'on' : 'off'}`,
              'Could not update',
            )
          }
          onDrop={(policy) =>
            confirm({
              title: `Delete the policy “${policy.name}”?`,
              text: policy.fields
                ? 'Its roles lose these fields. If no other field policy covers the operation, all fields are allowed immediately.'
                : policy.kind === 'permissive'
                  ? 'Access granted only by this policy is revoked immediately.'
                  : 'Access restricted only by this policy is allowed immediately.',
              action: 'Delete',
              message: `Deleted ${policy.name}`,
              work: async () => {
                await dropPolicy(collection, policy.name);
                await reload();
              },
            })
          }
        />
      )}
      {!collection.startsWith('_') && <ViewAs collection={collection} />}
      <Trial collection={collection} />
      {form && (
        <PolicyForm
          {...form}
          collection={collection}
          taken={taken}
          onClose={() => setForm(null)}
          onSaved={saved}
        />
      )}
    </Stack>
  );
}

const RIGHTS = {
  all: { text: 'all', color: 'green' },
  some: { text: 'some', color: 'blue' },
  none: { text: 'none', color: 'gray' },
} as const;

function Grid(props: {
  policies: Policy[];
  onNew: ((role: string, operation: Operation) => void) | undefined;
}) {
  const { policies, onNew } = props;
  return (
    <Table.ScrollContainer minWidth={400} className="card">
      <Table>
        <Table.Thead>
          <Table.Tr>
            <Table.Th>Role</Table.Th>
            {OPERATIONS.map((operation) => (
              <Table.Th key={operation}>{NAMES[operation]}</Table.Th>
            ))}
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {rolesOf(policies).map((role) => (
            <Table.Tr key={role}>
              <Table.Th fw={400}>{ROLES[role] ?? `Role ${role}`}</Table.Th>
              {OPERATIONS.map((operation) => {
                const right = rightOf(policies, role, operation);
                const { text, color } = RIGHTS[right.open];
                const label = `${NAMES[operation]}, ${ROLES[role] ?? role}: ${text}`;
                return (
                  <Table.Td key={operation} title={right.policies.join(', ') || undefined}>
                    {onNew ? (
                      <Button
                        size="compact-xs"
                        variant="light"
                        color={color}
                        onClick={() => onNew(role, operation)}
                        aria-label={`${label}. Add a policy`}
                      >
                        {text}
                      </Button>
                    ) : (
                      <Badge size="sm" variant="dot" color={color} tt="none">
                        {text}
                      </Badge>
                    )}
                  </Table.Td>
                );
              })}
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}

function List(props: {
  policies: Policy[];
  editable: boolean;
  onEdit: (policy: Policy) => void;
  onEnable: (policy: Policy, enabled: boolean) => void;
  onDrop: (policy: Policy) => void;
}) {
  const { policies, editable } = props;
  return policies.map((policy) => (
    <Stack key={policy.name} className="card" p="sm" gap={6} component="section">
      <Group justify="space-between">
        <Group gap="xs">
          <Title order={2}>{policy.name}</Title>
          {policy.kind === 'restrictive' && (
            <Badge size="sm" variant="light" color="orange" tt="none">
              {policy.fields ? 'field policy' : 'restrictive'}
            </Badge>
          )}
        </Group>
        {editable && (
          <Group gap="xs">
            <Switch
              size="xs"
              label="Enabled"
              aria-label={`${policy.name} is enabled`}
              checked={policy.enabled}
              onChange={(event) => props.onEnable(policy, event.currentTarget.checked)}
            />
            <Button size="compact-xs" variant="default" onClick={() => props.onEdit(policy)}>
              Edit
            </Button>
            <Button size="compact-xs" variant="default" onClick={() => props.onDrop(policy)}>
              Delete
            </Button>
          </Group>
        )}
      </Group>
      <Text size="sm">{sentence(policy)}</Text>
      {!policy.fields && !ruleOf(policy) && (policy.using || policy.check) && (
        <Text size="xs" c="dimmed" component="div" style={{ overflowWrap: 'anywhere' }}>
          {policy.using && <code>{stringify(policy.using)}</code>}
          {policy.check && (
            <>
              {' '}
              with check <code>{stringify(policy.check)}</code>
            </>
          )}
        </Text>
      )}
    </Stack>
  ));
}
