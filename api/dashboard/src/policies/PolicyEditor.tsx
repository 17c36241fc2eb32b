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
import { useState } from 'react';
import { isObject, type JsonObject, parse, stringify } from '../api/json';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { done } from '../ui/notify';
import { collectionFields, exampleFilter } from './fields';
import { type Policy, savePolicy, type Warning } from './policies';
import { rulePolicy, scopeOf } from './rules';

function filter(text: string, name: string): JsonObject | undefined {
  if (text.trim() === '') return undefined;
  const value = parse(text);
  if (!isObject(value))
    throw new Error(`${name} must be a JSON object, such as {"owner":"$auth.uid"}`);
  return value;
}

/** Creates or changes a policy. */
export function PolicyEditor(props: {
  collection: string;
  policy: Partial<Policy>;
  /** Whether it is saved already: then it keeps its name. */
  exists: boolean;
  onClose: () => void;
  onSaved: (warnings: Warning[]) => Promise<void>;
}) {
  const { collection, policy, onClose, onSaved } = props;
  // Once it is saved it is there, and its draft would get another name before it is removed.
  const [exists] = useState(props.exists);
  const [name, setName] = useState(policy.name ?? '');
  const [operation, setOperation] = useState<string>(policy.operation ?? 'select');
  const [roles, setRoles] = useState(policy.roles ?? ['authenticated']);
  const [scope, setScope] = useState(() => scopeOf(policy));
  const [field, setField] = useState(scope.field);
  const [using, setUsing] = useState(policy.using ? stringify(policy.using, 2) : '');
  const known = useQuery(collectionFields(collection)).data;
  const [check, setCheck] = useState(policy.check ? stringify(policy.check, 2) : '');
  const [restrictive, setRestrictive] = useState(policy.kind === 'restrictive');
  const [fields, setFields] = useState(policy.fields ?? []);
  const [enabled, setEnabled] = useState(policy.enabled ?? true);
  // Saving a field policy as another kind would lift its limit, or allow all documents.
  const wasFieldPolicy = exists && policy.fields !== undefined;
  const isFieldPolicy = wasFieldPolicy || (scope.kind === 'all' && fields.length > 0);
  const writes = operation !== 'select' && operation !== 'delete';

  async function submit() {
    if (isFieldPolicy && fields.length === 0)
      throw new Error('A field policy needs at least one field. To allow no others, enter id.');
    const own = rulePolicy({ kind: 'own', field: field.trim() });
    const [found, written] =
      scope.kind === 'filter'
        ? [filter(using, 'The first filter'), filter(check, 'The second filter')]
        : scope.kind === 'own'
          ? [own.using, own.check]
          : [{}, undefined];
    const body: JsonObject = {
      name: name.trim(),
      operation,
      roles,
      ...(isFieldPolicy
        ? { fields }
        : { ...(found ? { using: found } : {}), ...(written && writes ? { check: written } : {}) }),
      kind: restrictive || isFieldPolicy ? 'restrictive' : 'permissive',
      enabled,
    };
    const warnings = await savePolicy(collection, body, exists ? policy.name : undefined);
    done(`Saved ${name.trim()}`);
    await onSaved(warnings);
  }

  return (
    <FormModal
      opened
      onClose={onClose}
      title={exists ? `Policy “${policy.name}”` : 'New policy'}
      submit="Save"
      failed="Could not save"
      onSubmit={submit}
      size="lg"
      choices={{
        Operation: choice(operation, setOperation),
        Roles: choice(roles, setRoles),
        Scope: choice(scope, setScope),
        Field: choice(field, setField),
        Fields: choice(fields, setFields),
      }}
    >
      <TextInput
        label="Name"
        placeholder="own notes"
        value={name}
        onChange={(event) => setName(event.currentTarget.value)}
        disabled={exists}
        required
        data-autofocus
      />
      <Select
        label="Operation"
        value={operation}
        onChange={(to) => setOperation(to ?? 'select')}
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
        value={roles}
        onChange={setRoles}
      />
      <Select
        label="Documents"
        value={scope.kind}
        disabled={wasFieldPolicy}
        onChange={(to) => setScope({ ...scope, kind: (to ?? 'all') as typeof scope.kind })}
        allowDeselect={false}
        data={[
          { value: 'all', label: 'all documents' },
          { value: 'own', label: 'documents that the user owns' },
          { value: 'filter', label: 'documents that match a filter' },
        ]}
      />
      {scope.kind === 'own' && (
        <Autocomplete
          label="User ID field"
          data={known?.names ?? []}
          value={field}
          onChange={setField}
          required
        />
      )}
      {scope.kind === 'filter' && (
        <Filters
          {...{ operation, writes, using, setUsing, check, setCheck }}
          hadCheck={policy.check !== undefined}
          example={exampleFilter(known)}
        />
      )}
      {scope.kind === 'all' && (
        <TagsInput
          label="Allowed fields"
          description="Makes this a field policy, which limits fields but allows no documents. * is all."
          data={known?.names ?? []}
          value={fields}
          onChange={setFields}
        />
      )}
      <SegmentedControl
        disabled={isFieldPolicy}
        value={restrictive || isFieldPolicy ? 'restrictive' : 'permissive'}
        onChange={(to) => setRestrictive(to === 'restrictive')}
        data={[
          { value: 'permissive', label: 'Permissive: any can allow' },
          { value: 'restrictive', label: 'Restrictive: all must allow' },
        ]}
      />
      <Switch
        label="Enabled"
        checked={enabled}
        onChange={(event) => setEnabled(event.currentTarget.checked)}
      />
    </FormModal>
  );
}

/** The filters of a policy as JSON. */
function Filters(props: {
  operation: string;
  writes: boolean;
  using: string;
  setUsing: (to: string) => void;
  check: string;
  setCheck: (to: string) => void;
  hadCheck: boolean;
  example: string;
}) {
  const { operation } = props;
  // A stored `check` decides inserts, so it must stay visible.
  const hasOneFilter = operation === 'insert' && !props.hadCheck && props.check.trim() === '';
  return (
    <>
      <div>
        <Text size="sm" fw={500}>
          {hasOneFilter ? 'New documents' : 'Existing documents (using)'}
        </Text>
        <Text size="xs" c="dimmed" mb={4}>
          For example, <code>{props.example}</code>; {'{}'} matches all documents. You can use the
          variables $auth.uid, $auth.email, $auth.role, $auth.claims.app_metadata.… and $now, and a
          SQL condition as <code>{'{"$sql":"…"}'}</code>.
        </Text>
        <JsonEditor label="Documents" value={props.using} onChange={props.setUsing} />
      </div>
      {props.writes && !hasOneFilter && (
        <div>
          <Text size="sm" fw={500}>
            Documents after the change (check)
          </Text>
          <Text size="xs" c="dimmed" mb={4}>
            Leave empty to use the filter above
          </Text>
          <JsonEditor label="Written documents" value={props.check} onChange={props.setCheck} />
        </div>
      )}
    </>
  );
}
