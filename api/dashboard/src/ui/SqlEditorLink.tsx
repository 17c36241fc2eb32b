import { Anchor } from '@mantine/core';
import { ApiError } from '../api/request';
import { PREFIX } from '../api/site';

/**
 * Leads to the SQL editor if `error` refuses a change to something that SQL defines. It is a plain
 * link because notifications are rendered outside the router.
 */
export function SqlEditorLink({ error }: { error: unknown }) {
  if (!(error instanceof ApiError) || error.code !== 'defined_in_sql') return null;
  return (
    <Anchor size="sm" href={`${PREFIX}/_/sql`}>
      Open SQL editor
    </Anchor>
  );
}
