import { Checkbox, Group, Table, UnstyledButton } from '@mantine/core';
import { IconArrowDown, IconArrowUp } from '@tabler/icons-react';
import { bytes, time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import type { Entry, Sorting } from './files';
import { Thumbnail } from './Thumbnail';

/** Files and folders, to be opened and marked. */
export function EntryTable(props: {
  bucket: string;
  /** The folder that the names of the entries begin behind. */
  folder: string;
  entries: Entry[];
  /** The folder that stays open behind a file; by default the file's. */
  opened?: string;
  marked?: { names: string[]; onChange: (names: string[]) => void };
  sorted?: { by: Sorting; onChange: (by: Sorting) => void };
}) {
  const { bucket, folder, entries, marked, sorted } = props;
  const all = marked && entries.every(({ name }) => marked.names.includes(name));

  const column = (name: Sorting['column'], label: string) => {
    if (!sorted) return label;
    const { column, order } = sorted.by;
    const Arrow = order === 'asc' ? IconArrowUp : IconArrowDown;
    const next = column === name && order === 'asc' ? 'desc' : 'asc';
    return (
      <UnstyledButton
        fz="sm"
        fw={700}
        onClick={() => sorted.onChange({ column: name, order: next })}
      >
        {label} {column === name && <Arrow size={12} aria-hidden />}
      </UnstyledButton>
    );
  };

  return (
    <Table.ScrollContainer minWidth={560} className="card">
      <Table highlightOnHover verticalSpacing={3}>
        <Table.Thead>
          <Table.Tr>
            {marked && (
              <Table.Th w={36}>
                <Checkbox
                  size="xs"
                  aria-label="Select all"
                  checked={all ?? false}
                  indeterminate={marked.names.length > 0 && !all}
                  onChange={() => marked.onChange(all ? [] : entries.map(({ name }) => name))}
                />
              </Table.Th>
            )}
            <Table.Th>{column('name', 'Name')}</Table.Th>
            <Table.Th className="number">Size</Table.Th>
            <Table.Th>Type</Table.Th>
            <Table.Th>{column('updated_at', 'Modified')}</Table.Th>
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {entries.map((entry) => {
            const { id, name, metadata, updated_at } = entry;
            const isMarked = marked?.names.includes(name);
            return (
              <Table.Tr key={`${name} ${id === null}`}>
                {marked && (
                  <Table.Td>
                    <Checkbox
                      size="xs"
                      aria-label={`Select ${name}`}
                      checked={isMarked ?? false}
                      onChange={() =>
                        marked.onChange(
                          isMarked
                            ? marked.names.filter((one) => one !== name)
                            : [...marked.names, name],
                        )
                      }
                    />
                  </Table.Td>
                )}
                <Table.Td maw={520}>
                  <Group gap={6} wrap="nowrap">
                    <Thumbnail entry={entry} bucket={bucket} name={folder + name} />
                    <PageLink
                      size="sm"
                      className="cut"
                      to="/files"
                      search={
                        id === null
                          ? { bucket, folder: `${folder}${name}/` }
                          : {
                              bucket,
                              folder: (props.opened ?? folder) || undefined,
                              file: folder + name,
                            }
                      }
                    >
                      <span title={name}>{name}</span>
                    </PageLink>
                  </Group>
                </Table.Td>
                <Table.Td className="number">{bytes(metadata?.size)}</Table.Td>
                <Table.Td className="cut" maw={180} title={metadata?.mimetype}>
                  {metadata?.mimetype ?? 'folder'}
                </Table.Td>
                <Table.Td style={{ whiteSpace: 'nowrap' }}>
                  {time(updated_at ?? undefined)}
                </Table.Td>
              </Table.Tr>
            );
          })}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}
