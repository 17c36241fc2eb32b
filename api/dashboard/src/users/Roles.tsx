import { Autocomplete, Select } from '@mantine/core';
import { useAccess } from '../api/account';
import { OPERATOR_ROLES, type OperatorRole } from '../api/rights';

/** What the roles of admins cover, in words. */
export const OPERATOR_ROLE_TEXTS: Record<OperatorRole, string> = {
  owner: 'Owner: full access',
  developer: 'Developer: data, policies, functions, files and realtime',
  support: 'Support: users, read-only documents and the audit log',
  viewer: 'Viewer: cluster status, the audit log and function logs',
};

/** The role of a user, and for an admin what the role covers. */
export function Roles(props: {
  description: string;
  role: string;
  onRole: (role: string) => void;
  operator: OperatorRole;
  onOperator: (role: OperatorRole) => void;
  editable?: boolean;
}) {
  const { description, role, onRole, operator, onOperator, editable = true } = props;
  const changesAdmins = useAccess('admins') === 'write';
  return (
    <>
      <Autocomplete
        label="Role"
        description={description}
        data={changesAdmins || role === 'admin' ? ['authenticated', 'admin'] : ['authenticated']}
        value={role}
        onChange={onRole}
        disabled={!editable}
      />
      {role === 'admin' && (
        <Select
          label="Admin permissions"
          data={OPERATOR_ROLES.map((value) => ({ value, label: OPERATOR_ROLE_TEXTS[value] }))}
          value={operator}
          onChange={(to) => onOperator((to as OperatorRole | null) ?? operator)}
          allowDeselect={false}
          disabled={!editable}
        />
      )}
    </>
  );
}
