import { Alert, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { AdditionsSwitch } from '../collections/SqlNotice';
import { migrations } from '../migrations/migrations';
import { Policies } from '../policies/Policies';
import { policies as nativePolicies } from '../policies/policies';
import { Trial } from '../policies/Trial';
import { definitions } from '../sql/sql';
import { listBucketTemplates, NEW_POLICY } from '../tables/policyTemplates';
import type { SqlPolicy } from '../tables/relations';
import { SqlPolicyForm } from '../tables/SqlPolicyForm';
import { SqlPolicyList } from '../tables/SqlPolicyList';
import { AddButton } from '../ui/AddButton';
import { Empty } from '../ui/Empty';
import { buckets } from './files';

const COLLECTION = '_objects';
const TABLE = { schema: 'storage', name: 'objects' };

/** A project that uses SQL edits these policies as SQL, so that its migrations contain them. */
export function StoragePolicies({ editable }: { editable: boolean }) {
  const defined = useQuery(definitions);
  const history = useQuery(migrations);
  // Native policies are JSON filters on the collection, which are edited without SQL.
  const [isNative, setNative] = useState(false);
  if (defined.isPending || history.isPending) return null;
  const policies = defined.data?.storage_policies;
  const usesSql = Boolean(
    policies?.length || defined.data?.tables.length || history.data?.directory,
  );
  const native = <Policies collection={COLLECTION} editable={editable} />;
  if (!policies || !usesSql) return native;
  return (
    <Stack>
      <AdditionsSwitch things="policies" checked={isNative} onChange={setNative} />
      {isNative ? native : <SqlPolicies policies={policies} editable={editable} />}
    </Stack>
  );
}

function SqlPolicies({ policies, editable }: { policies: SqlPolicy[]; editable: boolean }) {
  const [form, setForm] = useState<SqlPolicy>();
  const templates = useQuery(buckets).data?.flatMap(({ id }) => listBucketTemplates(id)) ?? [];
  // Without SQL policies the list is empty, so warn if native policies still grant access.
  const enforced = useQuery(nativePolicies(COLLECTION)).data ?? [];
  const granting = enforced.filter(({ kind, enabled }) => enabled && kind === 'permissive');
  return (
    <>
      {editable && <AddButton onClick={() => setForm(NEW_POLICY)}>New policy</AddButton>}
      {policies.length === 0 && granting.length > 0 && (
        <Alert color="orange" title="Policies outside SQL grant access" className="wrap">
          {granting.map(({ name }) => name).join(', ')}
        </Alert>
      )}
      {policies.length === 0 && (
        <Empty title="No SQL policies yet">
          Users need a policy to upload files, and to read those in private buckets.
        </Empty>
      )}
      <SqlPolicyList table={TABLE} policies={policies} editable={editable} onEdit={setForm} />
      <Text size="sm" c="dimmed">
        Policies that were added outside SQL also apply. Use the switch above to list them.
      </Text>
      <Trial collection={COLLECTION} />
      {form && (
        <SqlPolicyForm
          table={TABLE}
          templates={templates}
          initial={form}
          onClose={() => setForm(undefined)}
        />
      )}
    </>
  );
}
