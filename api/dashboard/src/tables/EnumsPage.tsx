// biome-ignore-all lint/suspicious/noArrayIndexKey: labels are identified by their position
import { CloseButton, Stack, Table, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { useEditable } from '../frame/settings';
import { definitions } from '../sql/sql';
import { quoteQualified } from '../sql/text';
import { AddButton } from '../ui/AddButton';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { ListTable, RowActions } from '../ui/ListTable';
import { PageHeader } from '../ui/PageHeader';
import { NameInput, QualifiedNameInput } from './inputs';
import { formatName, type SqlEnum } from './relations';
import { SchemaChange, useSchemaChange, useSchemaForm } from './SchemaChange';
import { saveEnum } from './statements';

const NEW_ENUM: SqlEnum = { schema: 'public', name: '', labels: [''] };

export function EnumsPage() {
  const { data, error } = useQuery(definitions);
  const editable = useEditable('sql');
  const [form, setForm] = useState<SqlEnum>();
  const [dialog, propose] = useSchemaChange();
  const drop = (type: SqlEnum) =>
    propose({
      title: `Drop type ${type.name}`,
      submit: 'Drop',
      danger: 'This fails while a column or function uses the type.',
      sql: `drop type ${quoteQualified(type)};`,
    });
  return (
    <Stack maw={1100}>
      <PageHeader title="Enumerated types" description="Column types with a fixed list of values.">
        {editable && <AddButton onClick={() => setForm(NEW_ENUM)}>New type</AddButton>}
      </PageHeader>
      <Failure error={error} />
      {data?.enums.length === 0 && (
        <Empty title="No enumerated types yet">
          Create one, and then choose it as the type of a column.
        </Empty>
      )}
      <ListTable headers={['Name', 'Values', '']} minWidth={320}>
        {data?.enums.map((type) => (
          <Table.Tr key={quoteQualified(type)}>
            <Table.Td>{formatName(type)}</Table.Td>
            <Table.Td className="wrap">{type.labels.join(', ')}</Table.Td>
            <RowActions
              name={formatName(type)}
              editable={editable}
              onEdit={() => setForm(type)}
              onDrop={() => drop(type)}
            />
          </Table.Tr>
        ))}
      </ListTable>
      {form && <EnumForm initial={form} onClose={() => setForm(undefined)} />}
      {dialog}
    </Stack>
  );
}

function EnumForm({ initial, onClose }: { initial: SqlEnum; onClose: () => void }) {
  const { draft, value, update } = useSchemaForm('enum', initial);
  const stored = initial === NEW_ENUM ? undefined : initial;
  const { labels } = value;
  return (
    <SchemaChange
      title={stored ? `Edit type ${stored.name}` : 'New enumerated type'}
      submit="Save"
      summary={`${stored ? 'Alter' : 'Create'} type ${value.name}`}
      sql={saveEnum(value, stored)}
      draft={draft}
      onClose={onClose}
    >
      {stored ? (
        <NameInput value={value.name} onChange={(name) => update({ name })} />
      ) : (
        <QualifiedNameInput value={value} onChange={update} />
      )}
      <Stack gap="xs">
        {labels.map((label, index) => (
          <TextInput
            key={index}
            size="xs"
            label={`Value ${index + 1}`}
            value={label}
            onChange={(event) => update({ labels: labels.with(index, event.currentTarget.value) })}
            // PostgreSQL cannot remove a stored label.
            rightSection={
              index >= (stored?.labels.length ?? 0) && (
                <CloseButton
                  size="sm"
                  aria-label={`Remove value ${index + 1}`}
                  onClick={() => update({ labels: labels.toSpliced(index, 1) })}
                />
              )
            }
          />
        ))}
        <AddButton variant="default" onClick={() => update({ labels: [...labels, ''] })}>
          Add value
        </AddButton>
      </Stack>
    </SchemaChange>
  );
}
