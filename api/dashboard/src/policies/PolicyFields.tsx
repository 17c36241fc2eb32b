import {
  Autocomplete,
  SegmentedControl,
  Select,
  Switch,
  TagsInput,
  Text,
  TextInput,
} from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { collectionFields, exampleFilter } from './fields';
import type { Policy } from './policies';
import { isFieldPolicy, isWriting, type PolicyInput } from './policyInput';

interface Props {
  collection: string;
  /** The policy that is being changed. It keeps its name. */
  stored: Policy | undefined;
  input: PolicyInput;
  onChange: (change: Partial<PolicyInput>) => void;
}

/** The inputs of a custom policy. */
export function PolicyFields(props: Props) {
  const { collection, stored, input, onChange } = props;
  const known = useQuery(collectionFields(collection)).data;
  const limitsFields = isFieldPolicy(input, stored);
  return (
    <>
      <TextInput
        label="Name"
        placeholder="own notes"
        value={input.name}
        onChange={(event) => onChange({ name: event.currentTarget.value })}
        disabled={stored !== undefined}
        required
        data-autofocus
      />
      <Select
        label="Operation"
        value={input.operation}
        onChange={(to) => onChange({ operation: to ?? 'select' })}
        allowDeselect={false}
        data={[
          { value: 'select', label: 'read' },
          { value: 'insert', label: 'insert' },
          { value: 'update', label: 'update' },
          { value: 'delete', label: 'delete' },
          { value: 'all', label: 'all' },
        ]}
      />
      <TagsInput
        label="Roles"
        description="anon (not signed in), authenticated (any signed-in user), or custom roles"
        data={['anon', 'authenticated']}
        value={input.roles}
        onChange={(roles) => onChange({ roles })}
      />
      <Select
        label="Documents"
        value={input.scope}
        disabled={stored?.fields !== undefined}
        onChange={(to) => onChange({ scope: (to ?? 'all') as PolicyInput['scope'] })}
        allowDeselect={false}
        data={[
          { value: 'all', label: 'all documents' },
          { value: 'own', label: 'documents that the user owns' },
          { value: 'filter', label: 'documents that match a filter' },
        ]}
      />
      {input.scope === 'own' && (
        <Autocomplete
          label="User ID field"
          data={known?.names ?? []}
          value={input.ownerField}
          onChange={(ownerField) => onChange({ ownerField })}
          required
        />
      )}
      {input.scope === 'filter' && <Filters {...props} example={exampleFilter(known)} />}
      {input.scope === 'all' && (
        <TagsInput
          label="Allowed fields"
          description="Makes this a field policy, which limits fields but allows no documents. * is all."
          data={known?.names ?? []}
          value={input.fields}
          onChange={(fields) => onChange({ fields })}
        />
      )}
      <SegmentedControl
        disabled={limitsFields}
        value={input.isRestrictive || limitsFields ? 'restrictive' : 'permissive'}
        onChange={(to) => onChange({ isRestrictive: to === 'restrictive' })}
        data={[
          { value: 'permissive', label: 'Permissive: any can allow' },
          { value: 'restrictive', label: 'Restrictive: all must allow' },
        ]}
      />
      <Switch
        label="Enabled"
        checked={input.enabled}
        onChange={(event) => onChange({ enabled: event.currentTarget.checked })}
      />
    </>
  );
}

/** The filters of a policy as JSON. */
function Filters({ stored, input, onChange, example }: Props & { example: string }) {
  // A stored `check` decides inserts, so it must stay visible.
  const hasOneFilter =
    input.operation === 'insert' && stored?.check === undefined && input.check.trim() === '';
  return (
    <>
      <div>
        <Text size="sm" fw={500}>
          {hasOneFilter ? 'New documents' : 'Existing documents (using)'}
        </Text>
        <Text size="xs" c="dimmed" mb={4}>
          For example, <code>{example}</code>; {'{}'} matches all documents. You can use the
          variables $auth.uid, $auth.email, $auth.role, $auth.claims.app_metadata.… and $now, and a
          SQL condition as <code>{'{"$sql":"…"}'}</code>.
        </Text>
        <JsonEditor
          label="Documents"
          value={input.using}
          onChange={(using) => onChange({ using })}
        />
      </div>
      {isWriting(input) && !hasOneFilter && (
        <div>
          <Text size="sm" fw={500}>
            Documents after the change (check)
          </Text>
          <Text size="xs" c="dimmed" mb={4}>
            Leave empty to use the filter above
          </Text>
          <JsonEditor
            label="Written documents"
            value={input.check}
            onChange={(check) => onChange({ check })}
          />
        </div>
      )}
    </>
  );
}
