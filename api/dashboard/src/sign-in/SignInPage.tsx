import { Loader, Stack, Tabs, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useOperation } from '../api/description';
import { useEditable } from '../frame/settings';
import { Failure } from '../ui/Failure';
import { General } from './General';
import { KeptMails } from './KeptMails';
import { Mails } from './Mails';
import { Providers } from './Providers';
import { settings } from './settings';

const route = getRouteApi('/sign-in');

/** How users sign in to the app, and the mails that they get. */
export function SignInPage() {
  const { tab = 'general' } = route.useSearch();
  const navigate = route.useNavigate();
  const editable = useEditable('settings');
  const keeps = useOperation('get', '/admin/mails');
  const { data, error } = useQuery(settings);
  return (
    <Stack maw={900}>
      <Title order={1}>Authentication</Title>
      {error && <Failure error={error} />}
      {!data && !error && <Loader size="sm" />}
      {data && (
        <Tabs
          value={tab}
          onChange={(to) => navigate({ search: { tab: to ?? undefined }, replace: true })}
          keepMounted={false}
        >
          <Tabs.List mb="md">
            <Tabs.Tab value="general">General</Tabs.Tab>
            <Tabs.Tab value="providers">Providers</Tabs.Tab>
            <Tabs.Tab value="mails">Email</Tabs.Tab>
            {keeps && <Tabs.Tab value="kept">Captured emails</Tabs.Tab>}
          </Tabs.List>
          <Tabs.Panel value="general">
            <General settings={data} editable={editable} />
          </Tabs.Panel>
          <Tabs.Panel value="providers">
            <Providers settings={data} editable={editable} />
          </Tabs.Panel>
          <Tabs.Panel value="mails">
            <Mails settings={data} editable={editable} />
          </Tabs.Panel>
          <Tabs.Panel value="kept">
            <KeptMails />
          </Tabs.Panel>
        </Tabs>
      )}
    </Stack>
  );
}
