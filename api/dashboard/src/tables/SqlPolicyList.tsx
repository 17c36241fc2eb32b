import { Table } from '@mantine/core';
import { ListTable, RowActions } from '../ui/ListTable';
import type { QualifiedName, SqlPolicy } from './relations';
import { useSchemaChange } from './SchemaChange';
import { dropPolicy } from './statements';

/** The SQL policies of a table. */
export function SqlPolicyList(props: {
  table: QualifiedName;
  policies: SqlPolicy[];
  editable: boolean;
  onEdit: (policy: SqlPolicy) => void;
}) {
  const { table, policies, editable } = props;
  const [dialog, propose] = useSchemaChange();
  const drop = ({ name, is_restrictive }: SqlPolicy) =>
    propose({
      title: `Drop policy ${name}`,
      submit: 'Drop',
      danger: is_restrictive
        ? 'Access that only this policy restricts is allowed immediately.'
        : 'Access that only this policy grants is revoked immediately.',
      sql: dropPolicy(table, name),
    });
  return (
    <>
      <ListTable headers={['Policy', 'Command', 'Roles', 'Condition', '']} minWidth={760}>
        {policies.map((policy) => (
          <Table.Tr key={policy.name}>
            <Table.Td>{policy.name}</Table.Td>
            <Table.Td>
              {policy.command.toUpperCase()}
              {policy.is_restrictive && ' (restrictive)'}
            </Table.Td>
            <Table.Td>{policy.roles.join(', ') || 'public'}</Table.Td>
            <Table.Td className="wrap">
              <div>{policy.using && <code>using ({policy.using})</code>}</div>
              {policy.with_check && <code>with check ({policy.with_check})</code>}
            </Table.Td>
            <RowActions
              name={policy.name}
              editable={editable}
              onEdit={() => props.onEdit(policy)}
              onDrop={() => drop(policy)}
            />
          </Table.Tr>
        ))}
      </ListTable>
      {dialog}
    </>
  );
}
