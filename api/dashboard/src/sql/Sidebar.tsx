import { ActionIcon, Button, Group, NavLink, Tabs, Text } from '@mantine/core';
import {
  IconAlertTriangle,
  IconEye,
  IconFileCode,
  IconPencil,
  IconTable,
  IconTrash,
} from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { getRouteApi, Link } from '@tanstack/react-router';
import { type ReactNode, useEffect, useState } from 'react';
import { useEditable } from '../frame/settings';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { usePagedList } from '../ui/usePagedList';
import { clearHistory, listHistory, watchHistory } from './history';
import classes from './Sql.module.css';
import { deleteScript, savedScripts } from './saved';
import { useTables } from './useTables';

const route = getRouteApi('/sql');
/** Characters of a script that the history lists. */
const PREVIEW_CHARS_MAX = 200;

/** The scripts that can be opened: saved ones, earlier runs, and a query for each table. */
export function Sidebar() {
  const search = route.useSearch();
  const first = search.run ? 'history' : search.table ? 'tables' : 'saved';
  return (
    <Tabs defaultValue={first} keepMounted={false} className={`card ${classes.sidebar}`}>
      <Tabs.List grow aria-label="Scripts">
        <Tabs.Tab value="saved" px="xs">
          Saved
        </Tabs.Tab>
        <Tabs.Tab value="history" px="xs">
          History
        </Tabs.Tab>
        <Tabs.Tab value="tables" px="xs">
          Tables
        </Tabs.Tab>
      </Tabs.List>
      <Tabs.Panel value="saved" className={classes.list}>
        <SavedList />
      </Tabs.Panel>
      <Tabs.Panel value="history" className={classes.list}>
        <HistoryList />
      </Tabs.Panel>
      <Tabs.Panel value="tables" className={classes.list}>
        <TableList />
      </Tabs.Panel>
    </Tabs>
  );
}

function ScriptLink(props: {
  search: { query?: string; run?: string; table?: string };
  label: string;
  description?: string;
  icon?: ReactNode;
}) {
  const { search, label, description, icon } = props;
  return (
    <NavLink
      noWrap
      py={4}
      miw={0}
      title={label}
      label={label}
      description={description}
      leftSection={icon}
      renderRoot={(root) => (
        <Link {...root} to="/sql" search={search} activeOptions={{ exact: true }} />
      )}
    />
  );
}

function Hint({ children }: { children: string }) {
  return (
    <Text size="xs" c="dimmed" p="xs">
      {children}
    </Text>
  );
}

function SavedList() {
  const client = useQueryClient();
  const navigate = route.useNavigate();
  const { query: open } = route.useSearch();
  const canWrite = useEditable('sql');
  const { data, error } = useQuery(savedScripts);
  const remove = (name: string) =>
    confirm({
      title: `Delete the saved query “${name}”?`,
      text: 'It is deleted for all admins.',
      action: 'Delete',
      message: `Deleted ${name}`,
      work: async () => {
        await deleteScript(name);
        if (name === open) await navigate({ search: {} });
        await client.invalidateQueries({ queryKey: savedScripts.queryKey });
      },
    });
  return (
    <>
      <ScriptLink search={{}} label="Scratchpad" icon={<IconPencil size={14} />} />
      <Failure error={error} />
      {data?.map(({ name }) => (
        <Group key={name} gap={0} wrap="nowrap">
          <ScriptLink search={{ query: name }} label={name} icon={<IconFileCode size={14} />} />
          {canWrite && (
            <ActionIcon
              size="sm"
              mx={4}
              variant="subtle"
              color="gray"
              aria-label={`Delete ${name}`}
              onClick={() => remove(name)}
            >
              <IconTrash size={14} />
            </ActionIcon>
          )}
        </Group>
      ))}
      {data?.length === 0 && <Hint>Save a query to share it with other admins.</Hint>}
    </>
  );
}

function HistoryList() {
  const [entries, setEntries] = useState(listHistory);
  useEffect(() => watchHistory(() => setEntries(listHistory())), []);
  if (entries.length === 0) return <Hint>Scripts that you run in this browser appear here.</Hint>;
  return (
    <>
      {entries.map(({ at, sql, failed }) => (
        <ScriptLink
          key={at}
          search={{ run: String(at) }}
          label={sql.trim().slice(0, PREVIEW_CHARS_MAX)}
          description={time(at)}
          icon={failed && <IconAlertTriangle size={14} className="failure" aria-label="Failed" />}
        />
      ))}
      <Button size="compact-xs" variant="subtle" m="xs" onClick={clearHistory}>
        Clear history
      </Button>
    </>
  );
}

function TableList() {
  const { shown, controls } = usePagedList(useTables(''), 'Find a table', ({ name }) => name);
  const links = shown.map(({ schema, name, isView, collection = `${schema}.${name}` }) => (
    <ScriptLink
      key={collection}
      search={{ table: collection }}
      label={schema === 'public' ? name : `${schema}.${name}`}
      icon={isView ? <IconEye size={14} /> : <IconTable size={14} />}
      {...(isView ? { description: 'View' } : {})}
    />
  ));
  return (
    <>
      {controls}
      {links}
    </>
  );
}
