import { Button, Checkbox, Group, Stack, Text, TextInput, ThemeIcon, Title } from '@mantine/core';
import { IconCheck, IconHourglass } from '@tabler/icons-react';
import { getRouteApi } from '@tanstack/react-router';
import { type FormEvent, type ReactNode, useRef, useState } from 'react';
import type { Node, Topology } from '../api/queries';
import { useOpening } from '../frame/opening';
import { Code } from '../ui/Code';
import {
  certificateCommands,
  folderFor,
  fromSearch,
  isSecure,
  joinCommand,
  type NewNode,
  newNode,
  progress,
  refusal,
  toSearch,
  vaultKeyFile,
} from './joining';

const route = getRouteApi('/cluster');

/** Adds a node in steps: its address, its certificate, its start, and how far it is. */
export function AddNode({ topology }: { topology: Topology }) {
  const wanted = fromSearch(route.useSearch());
  const navigate = route.useNavigate();
  const go = (node?: NewNode) =>
    navigate({ search: node ? toSearch(node) : {}, resetScroll: false });
  const { size } = topology.quorum;
  const section = useRef<HTMLDivElement>(null);
  useOpening('add', () => section.current?.querySelector('input')?.focus());
  return (
    <Stack
      ref={section}
      className="card"
      p="sm"
      gap="md"
      component="section"
      aria-label="Add a node"
    >
      <Title order={2}>Add a node</Title>
      {wanted ? (
        <Steps wanted={wanted} nodes={topology.nodes} onEnd={() => go()} />
      ) : (
        <>
          <Text size="sm">
            The cluster remains available while a node joins.
            {size % 2 === 1 &&
              ` Add two: ${size + 1} voters tolerate no more failures than ${size} do.`}
          </Text>
          <Address nodes={topology.nodes} onChosen={go} />
        </>
      )}
    </Stack>
  );
}

function Address({ nodes, onChosen }: { nodes: Node[]; onChosen: (node: NewNode) => void }) {
  const secure = isSecure(nodes);
  const [typed, setTyped] = useState(secure ? '' : '127.0.0.1');
  const [dir, setDir] = useState(() => folderFor(nodes));
  const [learner, setLearner] = useState(false);
  const [otherCa, setOtherCa] = useState(false);
  const [error, setError] = useState<string>();

  function choose(event: FormEvent) {
    event.preventDefault();
    const refused = refusal(typed, nodes);
    setError(refused);
    if (!refused) onChosen(newNode(typed, nodes, { dir: dir.trim(), learner, otherCa }));
  }

  return (
    <form onSubmit={choose} noValidate>
      <Stack gap="sm" maw={480}>
        <TextInput
          label="Address of the new machine"
          description="The host name or IP address that the other nodes connect to"
          placeholder="db4 or 10.0.0.4"
          value={typed}
          error={error}
          autoComplete="off"
          onChange={(event) => {
            setTyped(event.currentTarget.value);
            setError(undefined);
          }}
        />
        <TextInput
          label="Data directory"
          value={dir}
          error={dir.trim() ? undefined : 'Enter an empty or new directory.'}
          onChange={(event) => setDir(event.currentTarget.value)}
        />
        <Checkbox
          label="Read replica (does not vote)"
          checked={learner}
          onChange={(event) => setLearner(event.currentTarget.checked)}
        />
        {secure && (
          <Checkbox
            label="Certificates are issued by an external CA instead of “aerodb cert”"
            checked={otherCa}
            onChange={(event) => setOtherCa(event.currentTarget.checked)}
          />
        )}
        <div>
          <Button type="submit" disabled={!dir.trim()}>
            Show the commands
          </Button>
        </div>
      </Stack>
    </form>
  );
}

function Steps(props: { wanted: NewNode; nodes: Node[]; onEnd: () => void }) {
  const { wanted, nodes, onEnd } = props;
  const { done, text } = progress(wanted, nodes);
  const steps: [string, ReactNode][] = [];
  if (isSecure(nodes)) steps.push(['Issue a certificate', certificate(wanted)]);
  const keyFile = vaultKeyFile(wanted, nodes);
  if (keyFile) steps.push(['Copy the Vault key', vaultKey(wanted, keyFile)]);
  steps.push([
    `Start it on ${wanted.host}`,
    <Stack key="join" gap="xs">
      <Code text={joinCommand(wanted, nodes)} label="Command for the new machine" />
      {isSecure(nodes) && (
        <Text size="sm">
          This runs the node in the foreground. To use the packaged service, add the same settings
          to <code>/etc/aerodb/aerodb.toml</code>, with HTTPS as on the other machines.
        </Text>
      )}
    </Stack>,
  ]);
  steps.push([
    wanted.learner ? 'Wait until it serves reads' : 'Wait until it votes',
    <Group key="progress" gap="xs" wrap="nowrap" role="status">
      <ThemeIcon size={20} radius="xl" color={done ? 'green.8' : 'gray.7'}>
        {done ? <IconCheck size={14} /> : <IconHourglass size={14} />}
      </ThemeIcon>
      <Text size="sm">{text}</Text>
    </Group>,
  ]);
  return (
    <>
      {steps.map(([title, content], index) => (
        <Stack key={title} gap="xs">
          <Title order={3} size="sm">
            {index + 1}. {title}
          </Title>
          {content}
        </Stack>
      ))}
      <div>
        <Button variant="default" onClick={onEnd}>
          {done ? 'Add another' : 'Back'}
        </Button>
      </div>
    </>
  );
}

function certificate(wanted: NewNode): ReactNode {
  if (wanted.otherCa)
    return (
      <Text size="sm">
        Put <code>ca.crt</code>, <code>node.crt</code> and <code>node.key</code> for {wanted.host}{' '}
        into <code>/etc/aerodb/certs</code> there, and the members’ join token into{' '}
        <code>/etc/aerodb/join-token</code>. The members’ <code>peer_names</code> must include the
        certificate’s name.
      </Text>
    );
  return (
    <>
      <Text size="sm">
        Install AeroDB on {wanted.host}. Then run this on the machine that has your{' '}
        <code>ca.key</code>, in the directory that contains <code>aerodb-certs</code>:
      </Text>
      <Code text={certificateCommands(wanted)} label="Commands for the certificate" />
    </>
  );
}

function vaultKey({ host }: NewNode, keyFile: string): ReactNode {
  return (
    <>
      <Text size="sm">
        Copy the cluster’s key to <code>{keyFile}</code> on {host}. All nodes need the same key, and
        the API never returns it.
      </Text>
      <Text size="sm">
        It is the file <code>vault-key</code> in the directory that <code>aerodb cluster init</code>{' '}
        wrote, or in the data directory of the quickstart or <code>aerodb cluster up</code>. Each
        member reads it from its <code>vault_key_file</code>, from <code>AERODB_VAULT_KEY</code>, or
        from <code>vault-key</code> in its data directory.
      </Text>
    </>
  );
}
