import { Loader, Stack, Tabs } from '@mantine/core';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { useAccess } from '../api/account';
import { Failure } from '../ui/Failure';
import { PageHeader } from '../ui/PageHeader';
import { Definitions } from './Definitions';
import { FailedRequests } from './FailedRequests';
import { ScriptPane } from './ScriptPane';
import { Sidebar } from './Sidebar';
import classes from './Sql.module.css';
import { useOpenScript } from './useOpenScript';

const route = getRouteApi('/sql');

const TABS = [
  { value: 'editor', label: 'Editor', isRestricted: true, content: <Workspace /> },
  { value: 'functions', label: 'Functions', content: <Definitions kind="function" /> },
  { value: 'triggers', label: 'Triggers', content: <Definitions kind="trigger" /> },
  { value: 'failures', label: 'Failed requests', isRestricted: true, content: <FailedRequests /> },
];

/** The SQL editor, and the functions and triggers that SQL defines. */
export function SqlPage() {
  const { tab } = route.useSearch();
  const navigate = route.useNavigate();
  const canRun = useAccess('sql') === 'write';
  const tabs = TABS.filter(({ isRestricted }) => canRun || !isRestricted);
  const current = tabs.find(({ value }) => value === tab) ?? tabs[0];
  return (
    <Stack gap="sm">
      <PageHeader title="SQL editor" />
      <Tabs
        value={current?.value ?? null}
        // The other parameters name the open script, which the editor returns to.
        onChange={(to) =>
          navigate({
            search: ({ tab: _, open: __, ...script }) =>
              to && to !== 'editor' ? { ...script, tab: to } : script,
            replace: true,
          })
        }
        keepMounted={false}
      >
        <Tabs.List mb="md">
          {tabs.map(({ value, label }) => (
            <Tabs.Tab key={value} value={value} px={{ base: 'xs', xs: 'md' }}>
              {label}
            </Tabs.Tab>
          ))}
        </Tabs.List>
        {tabs.map(({ value, content }) => (
          <Tabs.Panel key={value} value={value}>
            {content}
          </Tabs.Panel>
        ))}
      </Tabs>
    </Stack>
  );
}

function Workspace() {
  const script = useOpenScript();
  // Kept here, so that opening another script does not restore the admin's rights.
  const [user, setUser] = useState<string>();
  return (
    <div className={classes.workspace}>
      {script === undefined && <Loader size="sm" />}
      {script instanceof Error ? (
        <Failure error={script} title="Could not open the script" />
      ) : (
        script && <ScriptPane key={script.id} script={script} user={user} onUser={setUser} />
      )}
      <Sidebar />
    </div>
  );
}
