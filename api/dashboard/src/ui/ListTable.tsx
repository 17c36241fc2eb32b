import { ActionIcon, Table } from '@mantine/core';
import { IconPencil, IconTrash } from '@tabler/icons-react';
import { Children, type ReactNode } from 'react';

/** A table in a card, or nothing if it has no rows. An empty header is above `RowActions`. */
export function ListTable(props: { headers: string[]; minWidth?: number; children: ReactNode }) {
  if (Children.toArray(props.children).length === 0) return null;
  return (
    <Table.ScrollContainer minWidth={props.minWidth ?? 640} className="card">
      <Table>
        <Table.Thead>
          <Table.Tr>
            {props.headers.map((header) =>
              header ? <Table.Th key={header}>{header}</Table.Th> : <Table.Td key="" />,
            )}
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>{props.children}</Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}

/** The last cell of a row, with the buttons that edit and drop the object `name`. */
export function RowActions(props: {
  name: string;
  editable: boolean;
  onEdit?: () => void;
  onDrop: () => void;
  dropLabel?: string;
}) {
  const { name, editable, onEdit, onDrop, dropLabel = 'Drop' } = props;
  return (
    <Table.Td className="number" py={2}>
      {editable && onEdit && (
        <ActionIcon variant="subtle" color="gray" aria-label={`Edit ${name}`} onClick={onEdit}>
          <IconPencil size={15} />
        </ActionIcon>
      )}
      {editable && (
        <ActionIcon
          variant="subtle"
          color="gray"
          aria-label={`${dropLabel} ${name}`}
          onClick={onDrop}
        >
          <IconTrash size={15} />
        </ActionIcon>
      )}
    </Table.Td>
  );
}
