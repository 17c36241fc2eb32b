import { Loader, Stack, Tabs } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useAccess } from '../api/account';
import { useEditable } from '../frame/settings';
import { Failure } from '../ui/Failure';
import { bytes } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { Calls } from './Calls';
import { Editor } from './Editor';
import { fn } from './functions';
import { Logs } from './Logs';
import { Settings } from './Settings';
import { Triggers } from './Triggers';
import { Versions } from './Versions';

const route = getRouteApi('/functions/$name');

export function FunctionPage() {
  const { name } = route.useParams();
  return useAccess('functions') === 'write' ? <Whole name={name} /> : <LogsOnly name={name} />;
}

/** For roles that cover no more of functions. */
function LogsOnly({ name }: { name: string }) {
  return (
    <Stack maw={1200}>
      <PageHeader title={name} />
      <Logs name={name} />
    </Stack>
  );
}

function Whole({ name }: { name: string }) {
  const { tab = 'code' } = route.useSearch();
  const navigate = route.useNavigate();
  const editable = useEditable('functions');
  const { data, error } = useQuery(fn(name));
  if (!data) return error ? <Failure error={error} /> : <Loader size="sm" />;
  const common = { fn: data, editable };
  const tabs = {
    code: ['Code', <Editor key={`${name} ${data.version}`} {...common} />],
    logs: ['Logs', <Logs key="logs" name={name} />],
    calls: ['Invocations', <Calls key="calls" {...common} />],
    triggers: ['Triggers', <Triggers key="triggers" {...common} />],
    versions: ['Versions', <Versions key="versions" {...common} />],
    settings: ['Settings', <Settings key={name} {...common} />],
  };
  return (
    <Stack maw={1200} key={name}>
      <PageHeader title={name} meta={`version ${data.version}, ${bytes(data.size)}`} />
      <Tabs
        value={tab}
        onChange={(to) => navigate({ search: { tab: to ?? undefined }, replace: true })}
        keepMounted={false}
      >
        <Tabs.List mb="md">
          {Object.entries(tabs).map(([key, [label]]) => (
            <Tabs.Tab key={key} value={key}>
              {label}
            </Tabs.Tab>
          ))}
        </Tabs.List>
        {Object.entries(tabs).map(([key, [, panel]]) => (
          <Tabs.Panel key={key} value={key}>
            {panel}
          </Tabs.Panel>
        ))}
      </Tabs>
    </Stack>
  );
}
