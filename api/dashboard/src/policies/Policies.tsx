import {
  Alert,
  Badge,
  Button,
  Group,
  Menu,
  Stack,
  Switch,
  Table,
  Text,
  Title,
} from '@mantine/core';
import { IconPlus } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { stringify } from '../api/json';
import { attempt, confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { PolicyEditor } from './PolicyEditor';
import {
  changePolicy,
  dropPolicy,
  OPERATIONS,
  type Operation,
  type Policy,
  policies,
  rightOf,
  rolesOf,
  type Template,
  type Warning,
} from './policies';
import { RuleForm } from './RuleForm';
import { freeName, ruleOf, sentence } from './rules';
import { serviceTemplates } from './services';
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
  const [edited, setEdited] = useState<Partial<Policy> | null>(null);
  // The form of the usual rules; other policies are edited as filters.
  const [ruled, setRuled] = useState<Partial<Policy> | null>(null);
  const [warnings, setWarnings] = useState<Warning[]>([]);
  const reload = () => client.invalidateQueries({ queryKey: ['policies', collection] });
  if (error) return <Failure error={error} />;
  if (!data) return null;

  const forService = serviceTemplates(collection);
  const taken = data.map(({ name }) => name);
  const saved = async (found: Warning[]) => {
    setWarnings(found);
    await reload();
  };

  return (
    <Stack>
      {data.length === 0 && (
        <Text size="sm">
          Only admins, service keys and scoped keys have access. Users and anonymous callers need a
          policy.
        </Text>
      )}
      <Grid
        policies={data}
        onNew={
          editable
            ? (role, operation) =>
                setEdited({
                  name: freeName(`${role} ${operation}`, taken),
                  roles: [role],
                  operation,
                })
            : undefined
        }
      />
      {editable && (
        <Group>
          {!forService && (
            <Button size="xs" leftSection={<IconPlus size={14} />} onClick={() => setRuled({})}>
              New rule
            </Button>
          )}
          <Button
            size="xs"
            variant={forService ? 'filled' : 'default'}
            leftSection={<IconPlus size={14} />}
            onClick={() => setEdited({})}
          >
            New policy
          </Button>
          {forService && <Templates data={forService} onChoose={setEdited} />}
        </Group>
      )}
      {warnings.length > 0 && (
        <Alert
          color="orange"
          title="Review these policies"
          withCloseButton
          closeButtonLabel="Close"
          onClose={() => setWarnings([])}
        >
          {warnings.map(({ code, message }) => (
            <Text size="sm" key={code + message}>
              {message}
            </Text>
          ))}
        </Alert>
      )}
      {data.length > 0 && (
        <List
          policies={data}
          editable={editable}
          onEdit={(policy) =>
            !forService && ruleOf(policy) ? setRuled(policy) : setEdited(policy)
          }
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
      {edited && (
        <PolicyEditor
          collection={collection}
          policy={edited}
          exists={data.some(({ name }) => name === edited.name)}
          onClose={() => setEdited(null)}
          onSaved={saved}
        />
      )}
      {ruled && (
        <RuleForm
          collection={collection}
          policy={ruled}
          taken={taken}
          onClose={() => setRuled(null)}
          onSaved={saved}
          onFilters={(policy) => {
            setRuled(null);
            setEdited(policy);
          }}
        />
      )}
    </Stack>
  );
}

/** These have names of buckets and collections to fill in. */
function Templates(props: { data: Template[]; onChoose: (policy: Partial<Policy>) => void }) {
  return (
    <Menu position="bottom-start" width={380}>
      <Menu.Target>
        <Button size="xs" variant="default">
          Use a template
        </Button>
      </Menu.Target>
      <Menu.Dropdown>
        {props.data.map(({ name, title, description, policies: [policy = {}] }) => (
          <Menu.Item key={name} onClick={() => props.onChoose(policy)}>
            <Text size="sm" fw={500}>
              {title}
            </Text>
            <Text size="xs" c="dimmed">
              {description}
            </Text>
          </Menu.Item>
        ))}
      </Menu.Dropdown>
    </Menu>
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
    <Table.ScrollContainer minWidth={460} className="card">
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
