import { Accordion, Badge, Button, Group, Loader, Stack, Text, TextInput } from '@mantine/core';
import { IconSearch } from '@tabler/icons-react';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi, Link } from '@tanstack/react-router';
import { useState } from 'react';
import { useAccess } from '../api/account';
import { useEditable } from '../frame/settings';
import { ButtonLink } from '../ui/ButtonLink';
import { CodeEditor } from '../ui/CodeEditor';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { dialect } from './language';
import { definitions, identifyFunction, identifyTrigger, type SqlDefinitions } from './sql';
import { qualifyName } from './text';

const route = getRouteApi('/sql');

type DefinitionKind = 'function' | 'trigger';

interface ListedDefinition {
  id: string;
  name: string;
  summary: string;
  badges: string[];
  note?: string;
  source: string;
}

const listFunctions = ({ functions }: SqlDefinitions): ListedDefinition[] =>
  functions.map((found) => {
    const inputs = found.arguments.map(({ name, type }) => `${name} ${type}`.trim());
    const result = found.is_trigger ? 'trigger' : (found.result_collection ?? found.result);
    const grantees = found.grantees.includes('public') ? ['every role'] : found.grantees;
    return {
      id: identifyFunction(found),
      name: qualifyName(found.schema, found.name),
      summary: `(${inputs.join(', ')}) → ${found.returns_set ? 'setof ' : ''}${result}`,
      badges: [found.is_definer && 'security definer', found.can_write && 'can write'].filter(
        (badge) => badge !== false,
      ),
      note: `Executable by: ${grantees.join(', ') || 'no application role'}`,
      source: found.source,
    };
  });

const listTriggers = (all: SqlDefinitions): ListedDefinition[] =>
  all.triggers.map((found) => ({
    id: identifyTrigger(all, found),
    name: found.name,
    summary: `on ${qualifyName(found.schema, found.table)}`,
    badges: [],
    source: found.source,
  }));

/** The SQL functions or triggers of the cluster, with their source. */
export function Definitions({ kind }: { kind: DefinitionKind }) {
  const { open = null } = route.useSearch();
  const navigate = route.useNavigate();
  const { data, error } = useQuery(definitions);
  const canRun = useAccess('sql') === 'write';
  const [filter, setFilter] = useState('');
  if (!data) return error ? <Failure error={error} /> : <Loader size="sm" />;
  const all = kind === 'function' ? listFunctions(data) : listTriggers(data);
  if (all.length === 0)
    return (
      <Empty
        title={`No SQL ${kind}s yet`}
        action={canRun && <ButtonLink to="/sql">Open the editor</ButtonLink>}
      >
        {kind === 'function'
          ? 'CREATE FUNCTION defines a function that apps can call with rpc() once you grant it.'
          : 'CREATE TRIGGER runs a function in the transaction of each write to a table.'}
      </Empty>
    );
  const wanted = filter.trim().toLowerCase();
  const shown = all.filter(({ name, source }) =>
    `${name} ${source}`.toLowerCase().includes(wanted),
  );
  return (
    <Stack gap="sm" maw={1100}>
      <TextInput
        size="xs"
        maw={320}
        aria-label={`Search ${kind}s`}
        placeholder="Search names and source"
        leftSection={<IconSearch size={14} />}
        value={filter}
        onChange={(event) => setFilter(event.currentTarget.value)}
      />
      {shown.length === 0 && <Text size="sm">No {kind}s match.</Text>}
      <Accordion
        variant="contained"
        order={2}
        value={open}
        onChange={(to) =>
          navigate({
            search: ({ open: _, ...others }) => (to ? { ...others, open: to } : others),
            replace: true,
            resetScroll: false,
          })
        }
      >
        {shown.map((definition) => (
          <Accordion.Item key={definition.id} value={definition.id} bg="var(--surface)">
            <Accordion.Control>
              <Group gap="xs" component="span" style={{ overflowWrap: 'anywhere' }}>
                <Text size="sm" span>
                  <b>{definition.name}</b> <span className="quiet">{definition.summary}</span>
                </Text>
                {definition.badges.map((badge) => (
                  <Badge key={badge} component="span" size="sm" variant="default" tt="none">
                    {badge}
                  </Badge>
                ))}
              </Group>
            </Accordion.Control>
            <Accordion.Panel>
              {definition.id === open && <Source kind={kind} definition={definition} />}
            </Accordion.Panel>
          </Accordion.Item>
        ))}
      </Accordion>
    </Stack>
  );
}

function Source({ kind, definition }: { kind: DefinitionKind; definition: ListedDefinition }) {
  const { id, name, note, source } = definition;
  const canWrite = useEditable('sql');
  const isRedacted = useAccess('sql') !== 'write';
  return (
    <Stack gap="xs">
      <CodeEditor
        label={`Source of ${name}`}
        language={dialect.extension}
        value={source}
        readOnly
      />
      <Group justify="space-between" gap="xs">
        <Text size="xs" c="dimmed">
          {[note, isRedacted && 'String literals and comments are hidden from your role']
            .filter(Boolean)
            .join(' · ')}
        </Text>
        {canWrite && (
          <Button
            size="xs"
            variant="default"
            renderRoot={(root) => <Link {...root} to="/sql" search={{ [kind]: id }} />}
          >
            Open in editor
          </Button>
        )}
      </Group>
    </Stack>
  );
}
