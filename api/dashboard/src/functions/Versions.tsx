import { Badge, Button, Stack, Table, Title } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { bytes, time } from '../ui/format';
import { type Fn, rollBack, source, type Version } from './functions';
import { lineChanges } from './lines';
import { joinSourceFiles } from './sourceFiles';

/** Versions of a function, the newest first, and the way back to one. */
export function Versions({ fn, editable }: { fn: Fn; editable: boolean }) {
  const client = useQueryClient();
  const [shown, setShown] = useState<Version | null>(null);
  const back = ({ version }: Version) =>
    confirm({
      title: `Roll back to version ${version}?`,
      text: 'It becomes active on every node. Newer versions are kept.',
      action: 'Roll back',
      message: `Version ${version} is active`,
      work: async () => {
        await rollBack(fn.name, version);
        await client.invalidateQueries({ queryKey: ['functions'] });
      },
      harmless: true,
    });
  return (
    <Stack>
      <Table.ScrollContainer minWidth={520} className="card">
        <Table>
          <Table.Tbody>
            {fn.versions.map((version) => (
              <Table.Tr key={version.version}>
                <Table.Td>
                  Version {version.version}{' '}
                  {version.version === fn.version && (
                    <Badge size="sm" variant="dot" color="green" tt="none">
                      active
                    </Badge>
                  )}
                </Table.Td>
                <Table.Td>{version.kind}</Table.Td>
                <Table.Td className="number">{bytes(version.size)}</Table.Td>
                <Table.Td>{time(version.deployed_at)}</Table.Td>
                <Table.Td className="number">
                  {version.kind === 'javascript' && (
                    <Button
                      size="compact-xs"
                      variant="default"
                      mr={4}
                      onClick={() => setShown(version)}
                    >
                      {version.version === fn.version ? 'Source' : 'Compare'}
                    </Button>
                  )}
                  {editable && version.version !== fn.version && (
                    <Button size="compact-xs" variant="default" onClick={() => back(version)}>
                      Roll back
                    </Button>
                  )}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {shown && <Source fn={fn} version={shown} />}
    </Stack>
  );
}

const MARKS = { same: '  ', added: '+ ', removed: '- ' };
const GROUNDS = { same: undefined, added: 'var(--added)', removed: 'var(--removed)' };

const selectOriginal = (code: string | null) => code && joinSourceFiles(code);

/** The source of a version, with what differs from the active one. */
function Source({ fn, version }: { fn: Fn; version: Version }) {
  const active = fn.versions.find((one) => one.version === fn.version) ?? version;
  const { data } = useQuery({ ...source(fn.name, version), select: selectOriginal });
  const { data: current } = useQuery({ ...source(fn.name, active), select: selectOriginal });
  if (!data) return null;
  if (version.version === active.version || !current)
    return <Code text={data} label={`Source of version ${version.version}`} />;
  return (
    <Stack gap="xs">
      <Title order={2}>
        Changes from version {version.version} to version {active.version} (active)
      </Title>
      <pre
        // biome-ignore lint/a11y/noNoninteractiveTabindex: long lines are scrolled with the keyboard
        tabIndex={0}
        role="region"
        aria-label="Differences"
        className="card"
        style={{ margin: 0, padding: '8px 0', overflow: 'auto', maxHeight: '60vh' }}
      >
        {lineChanges(data, current).map(({ kind, text }, index) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: the lines are drawn as a whole
          <div key={index} style={{ padding: '0 10px', background: GROUNDS[kind] }}>
            {MARKS[kind]}
            {text}
          </div>
        ))}
      </pre>
    </Stack>
  );
}
