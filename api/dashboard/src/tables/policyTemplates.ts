/** Common policies, written for the columns of one table. */
import { quoteName, quoteQualified, quoteValue } from '../sql/text';
import { findReference, type SqlPolicy, type SqlTable } from './relations';

export const NEW_POLICY: SqlPolicy = {
  name: '',
  command: 'select',
  is_restrictive: false,
  roles: ['authenticated'],
  using: '',
  with_check: '',
};

/** The column that most likely has the ID of a row's owner. */
function findOwnerColumn(table: SqlTable): string {
  const names = table.columns.map(({ name }) => name);
  return (
    names.find((name) => /^(user_id|owner(_id)?|author_id|created_by)$/.test(name)) ??
    names.find((name) => findReference(table, name)?.schema === 'auth') ??
    'user_id'
  );
}

export function listTemplates(table: SqlTable): SqlPolicy[] {
  const isOwn = `(select auth.uid()) = ${quoteName(findOwnerColumn(table))}`;
  const inherited = table.columns.flatMap(({ name }) => {
    const parent = findReference(table, name);
    if (parent?.key.columns.length !== 1 || parent.schema === 'auth' || parent.name === table.name)
      return [];
    const using = `${quoteName(name)} in (select ${quoteName(parent.column)} from ${quoteQualified(parent)})`;
    return [{ name: `Users can read rows whose ${name} they can read`, using }];
  });
  const templates: Partial<SqlPolicy>[] = [
    { name: 'Everyone can read', roles: ['anon', 'authenticated'], using: 'true' },
    { name: 'Signed-in users can read', using: 'true' },
    { name: 'Users can read their own rows', using: isOwn },
    { name: 'Users can insert their own rows', command: 'insert', with_check: isOwn },
    { name: 'Users can update their own rows', command: 'update', using: isOwn, with_check: isOwn },
    { name: 'Users can delete their own rows', command: 'delete', using: isOwn },
    { name: 'Users can manage their own rows', command: 'all', using: isOwn, with_check: isOwn },
    ...inherited,
    {
      name: 'Require multi-factor authentication',
      command: 'all',
      is_restrictive: true,
      using: "(select auth.jwt() ->> 'aal') = 'aal2'",
    },
  ];
  return templates.map((template) => ({ ...NEW_POLICY, ...template }));
}

/** Common policies of `storage.objects`, for one bucket. */
export function listBucketTemplates(bucket: string): SqlPolicy[] {
  const isInBucket = `bucket_id = ${quoteValue(bucket)}`;
  const isOwn = `${isInBucket} and (storage.foldername(name))[1] = (select auth.uid())::text`;
  const templates: Partial<SqlPolicy>[] = [
    { name: `Everyone can read ${bucket}`, roles: ['anon', 'authenticated'], using: isInBucket },
    { name: `Signed-in users can read ${bucket}`, using: isInBucket },
    { name: `Signed-in users can upload to ${bucket}`, command: 'insert', with_check: isInBucket },
    {
      name: `Users manage their folder in ${bucket}`,
      command: 'all',
      using: isOwn,
      with_check: isOwn,
    },
  ];
  return templates.map((template) => ({ ...NEW_POLICY, ...template }));
}
