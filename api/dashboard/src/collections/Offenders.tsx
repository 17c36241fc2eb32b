import { Alert, List } from '@mantine/core';
import type { Collection } from '../api/queries';
import type { Schemas } from '../api/request';
import { explained, fieldAt } from '../fields/mistakes';
import { EntryLink } from '../fields/ReferenceInput';
import { plural } from '../ui/format';

/** Documents that do not fit a schema, as the server has found them. */
export function SchemaFindings({ collection }: { collection: Collection }) {
  const { name, schema_change: change, schema_check: check } = collection;
  return (
    <>
      {change && (
        <Offenders
          title={
            change.state === 'failed'
              ? 'Schema change failed: existing documents violate the new schema'
              : 'Validating documents against the new schema'
          }
          found={change}
          collection={name}
        />
      )}
      {check && (
        <Offenders
          title={
            check.offending_documents === 0
              ? `No violations in ${plural(check.checked_documents, 'document')}: strict mode would reject nothing`
              : `Schema violations in ${plural(check.offending_documents, 'document')} of ${check.checked_documents}`
          }
          found={check}
          collection={name}
        />
      )}
    </>
  );
}

function Offenders(props: {
  title: string;
  found: { offenders: Schemas['Offender'][]; offending_documents: number };
  collection: string;
}) {
  const { title, found, collection } = props;
  return (
    <Alert color={found.offending_documents > 0 ? 'orange' : 'green'} title={title}>
      <List size="sm">
        {found.offenders.map(({ id, path, keyword, message }) => {
          const code = keyword as Schemas['Mistake']['code'];
          const mistake = explained({ path, code, message });
          return (
            <List.Item key={`${id} ${path} ${keyword}`}>
              <EntryLink collection={collection} id={id} /> {fieldAt(mistake.path)}{' '}
              {mistake.message}
            </List.Item>
          );
        })}
      </List>
    </Alert>
  );
}
