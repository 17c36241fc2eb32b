import { Checkbox, NativeSelect, SimpleGrid, TagsInput } from '@mantine/core';
import { useState } from 'react';
import { ExpressionInput, NameInput } from './inputs';
import { NEW_POLICY } from './policyTemplates';
import type { QualifiedName, SqlPolicy } from './relations';
import { SchemaChange, useSchemaForm } from './SchemaChange';
import { savePolicy, takesCheck, takesUsing } from './statements';

const COMMANDS = ['select', 'insert', 'update', 'delete', 'all'];

export function SqlPolicyForm(props: {
  table: QualifiedName;
  templates: SqlPolicy[];
  initial: SqlPolicy;
  /** Returns the grants that a new policy needs. Without it, the form offers none. */
  grant?: (policy: SqlPolicy) => string;
  onClose: () => void;
}) {
  const { table, templates, initial } = props;
  const { draft, value, update } = useSchemaForm(`${table.schema}.${table.name}/policy`, initial);
  const stored = initial === NEW_POLICY ? undefined : initial;
  const findTemplate = (name: string) => templates.find((it) => it.name === name) ?? NEW_POLICY;
  const [isGranted, setGranted] = useState(true);
  const grant = stored || value.is_restrictive ? undefined : props.grant;
  const policy = savePolicy(table, value, stored);
  return (
    <SchemaChange
      title={stored ? `Edit policy ${stored.name}` : 'New policy'}
      submit="Save policy"
      summary={`${stored ? 'Alter' : 'Create'} policy on ${table.name}`}
      sql={policy && grant && isGranted ? `${policy}\n${grant(value)}` : policy}
      draft={draft}
      onClose={props.onClose}
    >
      {!stored && (
        <NativeSelect
          label="Template"
          data={[{ value: '', label: 'Custom' }, ...templates.map(({ name }) => name)]}
          value={findTemplate(value.name).name}
          onChange={(event) => update(findTemplate(event.currentTarget.value))}
        />
      )}
      <NameInput value={value.name} onChange={(name) => update({ name })} />
      <SimpleGrid cols={{ base: 1, sm: 2 }}>
        <NativeSelect
          label="Command"
          data={COMMANDS.map((command) => ({ value: command, label: command.toUpperCase() }))}
          value={value.command}
          onChange={(event) => update({ command: event.currentTarget.value })}
        />
        <TagsInput
          label="Roles"
          placeholder={value.roles.length === 0 ? 'All roles (public)' : ''}
          data={['anon', 'authenticated']}
          value={value.roles}
          onChange={(roles) => update({ roles })}
        />
      </SimpleGrid>
      {takesUsing(value.command) && (
        <ExpressionInput
          label="USING"
          description="A SQL expression that selects the existing rows that these roles can access"
          value={value.using ?? ''}
          onChange={(using) => update({ using })}
        />
      )}
      {takesCheck(value.command) && (
        <ExpressionInput
          label="WITH CHECK"
          description="A SQL expression that new and changed rows must meet"
          value={value.with_check ?? ''}
          onChange={(check) => update({ with_check: check })}
        />
      )}
      <Checkbox
        label="Restrictive"
        description="Grants nothing, and narrows what the other policies allow"
        checked={value.is_restrictive}
        onChange={(event) => update({ is_restrictive: event.currentTarget.checked })}
      />
      {grant && (
        <Checkbox
          label="Grant the privilege"
          description="A policy applies only to roles that have the privilege on the table"
          checked={isGranted}
          onChange={(event) => setGranted(event.currentTarget.checked)}
        />
      )}
    </SchemaChange>
  );
}
