import { Button, Group, Loader, Stack, Tabs, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { useOperation } from '../api/description';
import { collection as collectionQuery, stats as statsQuery } from '../api/queries';
import { useEditable } from '../frame/settings';
import { Policies } from '../policies/Policies';
import { Failure } from '../ui/Failure';
import { bytes, plural, time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { Api } from './Api';
import { Fields } from './Fields';
import { Import } from './Import';
import { Indexes } from './Indexes';
import { References } from './References';
import { Schema } from './Schema';
import { Settings } from './Settings';
import { SqlColumns } from './SqlColumns';
import { AdditionsSwitch, SqlNotice } from './SqlNotice';

const route = getRouteApi('/collections/$collection');

export function CollectionPage() {
  const { collection: name } = route.useParams();
  const { tab = 'fields' } = route.useSearch();
  const navigate = route.useNavigate();
  const editable = useEditable('collections');
  const protectable = useOperation('get', '/admin/collections/{collection}/policies');
  const { data, error } = useQuery({
    ...collectionQuery(name),
    // A schema or a reference that is looked at has news.
    refetchInterval: 3_000,
  });
  const { data: stats } = useQuery(statsQuery(name));
  /** The collection and tab for which changes outside SQL are turned on. */
  const [unlocked, setUnlocked] = useState<string>();
  if (error && !data) return <Failure error={error} />;
  if (!data) return <Loader size="sm" />;
  const common = { collection: data, editable };
  const isTable = data.defined_in_sql === true;
  const here = `${name}/${tab}`;
  const canAdd = editable && (!isTable || unlocked === here);
  const additions = isTable && editable && (
    <AdditionsSwitch
      things={tab}
      checked={canAdd}
      onChange={(isOn) => setUnlocked(isOn ? here : undefined)}
    />
  );
  return (
    <Stack maw={1100} key={name}>
      <Group justify="space-between">
        <Group gap="sm">
          <Title order={1}>{name}</Title>
          {stats && (
            <Text size="sm" c="dimmed">
              {plural(stats.documents, 'document')}, {bytes(stats.bytes)} · created{' '}
              {time(data.created_at)}
            </Text>
          )}
        </Group>
        <Button
          size="xs"
          variant="default"
          renderRoot={(props) => (
            <PageLink {...props} to="/documents/$collection" params={{ collection: name }} />
          )}
        >
          Documents
        </Button>
      </Group>
      <SqlNotice collection={data} />
      <Tabs
        value={tab}
        onChange={(to) => navigate({ search: { tab: to ?? 'fields' }, replace: true })}
        keepMounted={false}
      >
        <Tabs.List mb="md">
          <Tabs.Tab value="fields">Fields</Tabs.Tab>
          <Tabs.Tab value="schema">Schema</Tabs.Tab>
          <Tabs.Tab value="indexes">Indexes</Tabs.Tab>
          <Tabs.Tab value="references">References</Tabs.Tab>
          {protectable && <Tabs.Tab value="policies">Policies</Tabs.Tab>}
          <Tabs.Tab value="import">Import and export</Tabs.Tab>
          <Tabs.Tab value="api">API</Tabs.Tab>
          <Tabs.Tab value="settings">Settings</Tabs.Tab>
        </Tabs.List>
        <Tabs.Panel value="fields">
          {isTable ? <SqlColumns collection={name} /> : <Fields {...common} stats={stats} />}
        </Tabs.Panel>
        <Tabs.Panel value="indexes">
          {additions}
          <Indexes collection={data} editable={canAdd} stats={stats} />
        </Tabs.Panel>
        <Tabs.Panel value="schema">
          <Schema collection={data} editable={editable && !isTable} />
        </Tabs.Panel>
        <Tabs.Panel value="references">
          {additions}
          <References collection={data} editable={canAdd} />
        </Tabs.Panel>
        {protectable && (
          <Tabs.Panel value="policies">
            {additions}
            <Policies collection={name} editable={canAdd} />
          </Tabs.Panel>
        )}
        <Tabs.Panel value="import">
          <Import {...common} />
        </Tabs.Panel>
        <Tabs.Panel value="api">
          <Api collection={name} />
        </Tabs.Panel>
        <Tabs.Panel value="settings">
          <Settings {...common} />
        </Tabs.Panel>
      </Tabs>
    </Stack>
  );
}
