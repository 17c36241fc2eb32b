import { Alert, Button, Group, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { CallerInput } from '../policies/CallerInput';
import { policies as nativePolicies } from '../policies/policies';
import { Trial } from '../policies/Trial';
import { AddButton } from '../ui/AddButton';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { isIntegerType } from './columnTypes';
import { listTemplates, NEW_POLICY } from './policyTemplates';
import type { SqlPolicy, SqlTable } from './relations';
import { useSchemaChange } from './SchemaChange';
import { SqlPolicyForm } from './SqlPolicyForm';
import { SqlPolicyList } from './SqlPolicyList';
import { alterTable, grantForPolicy } from './statements';

const UNPROTECTED =
  'Policies have no effect. Every role with privileges on this table can access all of its rows.';

/** Row-level security as SQL defines it. */
export function TablePolicies({ table, editable }: { table: SqlTable; editable: boolean }) {
  const { collection } = table;
  const { policies = [], has_row_security: isOn } = table.outline ?? {};
  const [form, setForm] = useState<SqlPolicy>();
  const [user, setUser] = useState('');
  const [dialog, propose] = useSchemaChange();
  const key = table.columns.filter(({ name }) => table.primary_key.includes(name));
  const enforced = useQuery(nativePolicies(collection)).data ?? [];
  const granting = enforced.filter(({ kind, enabled }) => enabled && kind === 'permissive');
  // A grant would open every row without RLS, and every column despite grants on only some.
  const canGrant = isOn && !enforced.some(({ fields }) => fields);
  const toggleLabel = isOn ? 'Disable RLS' : 'Enable RLS';
  const toggle = () =>
    propose({
      title: `${toggleLabel} on ${table.name}`,
      submit: toggleLabel,
      danger: isOn ? UNPROTECTED : undefined,
      sql: alterTable(table, `${isOn ? 'disable' : 'enable'} row level security`),
    });

  return (
    <Stack>
      {editable && (
        <Group gap="xs">
          <AddButton onClick={() => setForm(NEW_POLICY)}>New policy</AddButton>
          <Button size="xs" variant="default" onClick={toggle}>
            {toggleLabel}
          </Button>
        </Group>
      )}
      {!isOn && (
        <Alert color="orange" title="Row-level security is disabled">
          {UNPROTECTED}
        </Alert>
      )}
      {isOn && policies.length === 0 && granting.length > 0 && (
        <Alert color="orange" title="Policies outside SQL grant access" className="wrap">
          {granting.map(({ name }) => name).join(', ')}
        </Alert>
      )}
      {isOn && policies.length === 0 && (
        <Empty title="No SQL policies yet">
          Users and anonymous callers access only the rows that a policy allows.
        </Empty>
      )}
      <SqlPolicyList table={table} policies={policies} editable={editable} onEdit={setForm} />
      <Text size="sm" c="dimmed">
        Policies that were added outside SQL also apply. Use the switch above to list them.
      </Text>
      <Stack component="section" aria-label="Test as a user" className="card" p="sm" gap="xs">
        <Title order={2}>Test as a user</Title>
        <Text size="sm" c="dimmed">
          See the rows that a user or an anonymous caller can read.
        </Text>
        <Group align="flex-end" gap="sm">
          <CallerInput value={user} onChange={setUser} />
          <ButtonLink
            to="/collections/$collection"
            params={{ collection }}
            search={{ as: user.trim() || 'anon' }}
          >
            View rows
          </ButtonLink>
        </Group>
      </Stack>
      <Trial
        collection={collection}
        noun="Row"
        hasIntegerKey={key.length === 1 && key.every(({ type }) => isIntegerType(type))}
      />
      {form && (
        <SqlPolicyForm
          table={table}
          templates={listTemplates(table)}
          initial={form}
          grant={canGrant ? (policy) => grantForPolicy(table, policy) : undefined}
          onClose={() => setForm(undefined)}
        />
      )}
      {dialog}
    </Stack>
  );
}
