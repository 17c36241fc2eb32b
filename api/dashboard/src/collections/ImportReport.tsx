import { Button, Group, List, Stack, Table, Text, Title } from '@mantine/core';
import type { Json } from '../api/json';
import { NamedValue, useNamedFields } from '../fields/NamedValue';
import { count, plural } from '../ui/format';
import { saveFile } from '../ui/saveFile';
import {
  cell,
  countListed,
  faultText,
  type Preview,
  type Rejected,
  rejectedLines,
  type Upload,
} from './upload';

/** Faults that the page lists; the file of rejected lines has all. */
const SHOWN = 50;

/** The first documents of a file, or of what a user sees. */
export function Sample(props: {
  /** Where they are, or will be. */
  collection: string | undefined;
  documents: Preview['documents'];
}) {
  const { documents } = props;
  const named = useNamedFields(props.collection);
  const names = [...new Set(documents.flatMap((document) => Object.keys(document)))];
  return (
    <Table.ScrollContainer minWidth={400} className="card">
      <Table>
        <Table.Thead>
          <Table.Tr>
            {names.map((name) => (
              <Table.Th key={name}>{name}</Table.Th>
            ))}
          </Table.Tr>
        </Table.Thead>
        <Table.Tbody>
          {documents.map((document, index) => (
            // biome-ignore lint/suspicious/noArrayIndexKey: records have no other identity yet
            <Table.Tr key={index}>
              {names.map((name) => (
                <Table.Td
                  key={name}
                  className={typeof document[name] === 'number' ? 'number' : 'cut'}
                  maw={260}
                >
                  {named.has(name) ? (
                    <NamedValue fields={named} name={name} value={document[name] as Json} />
                  ) : (
                    cell(document[name])
                  )}
                </Table.Td>
              ))}
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
    </Table.ScrollContainer>
  );
}

/** Lines that cannot be imported, each with the reason. */
export function Faults({
  upload,
  faults,
  total,
}: {
  upload: Upload;
  faults: Rejected[];
  total: number;
}) {
  if (total === 0) return null;
  const listed = countListed(faults, total);
  const more = total - (faults.length > SHOWN ? SHOWN : listed);
  return (
    <Stack gap={4}>
      <Group>
        <Title order={3} size="sm">
          {plural(total, 'rejected line')}
        </Title>
        <Button
          size="compact-xs"
          variant="default"
          onClick={async () =>
            saveFile('rejected.txt', new Blob([await rejectedLines(upload, faults)]))
          }
        >
          {listed < total ? `Download the first ${count(listed)}` : 'Download rejected lines'}
        </Button>
      </Group>
      <List size="sm">
        {faults.slice(0, SHOWN).map(({ line, detail }) => (
          <List.Item key={`${line} ${detail}`}>
            line {count(line)}: {faultText(detail)}
          </List.Item>
        ))}
      </List>
      {more > 0 && (
        <Text size="sm" c="dimmed">
          and {count(more)} more
        </Text>
      )}
    </Stack>
  );
}
