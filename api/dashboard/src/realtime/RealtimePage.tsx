import { Stack } from '@mantine/core';
import { getRouteApi } from '@tanstack/react-router';
import { useEditable } from '../frame/settings';
import { Policies } from '../policies/Policies';
import { PeriodPicker } from '../telemetry/PeriodPicker';
import { PageHeader } from '../ui/PageHeader';
import { Channels } from './Channels';
import { Connections } from './Connections';
import { Inspector } from './Inspector';
import { PastChanges } from './PastChanges';
import { Statistics } from './Statistics';
import { Topics } from './Topics';

const route = getRouteApi('/realtime');

/** The pages of the Realtime section. */
export function RealtimePage() {
  const { tab } = route.useSearch();
  const editable = useEditable('realtime');
  const views = [
    {
      tab: 'messages',
      title: 'Inspector',
      description: 'Join a channel to watch its broadcasts, presence and database changes.',
      content: <Inspector />,
    },
    {
      tab: 'channels',
      title: 'Channels',
      description: 'Channels that have members, across all nodes.',
      content: <Channels />,
    },
    {
      tab: 'connections',
      title: 'Connections',
      description: 'Connected clients, with their users and subscriptions.',
      content: <Connections editable={editable} />,
    },
    {
      tab: 'statistics',
      title: 'Statistics',
      description: 'Realtime connections and messages, in total and per node.',
      content: <Statistics />,
    },
    {
      tab: 'topics',
      title: 'Stored messages',
      description: 'Topics that keep their messages for replay.',
      content: <Topics editable={editable} />,
    },
    {
      tab: 'past',
      title: 'Past changes',
      description: 'Recent inserts, updates and deletes in a collection.',
      content: <PastChanges />,
    },
    {
      tab: 'policies',
      title: 'Channel policies',
      description: 'Who can join and send to private channels.',
      content: <Policies collection="_messages" editable={editable} />,
    },
  ] as const;
  const view = views.find((one) => one.tab === tab) ?? views[0];
  return (
    <Stack maw={1200}>
      <PageHeader title={view.title} description={view.description}>
        {view.tab === 'statistics' && <PeriodPicker />}
      </PageHeader>
      {view.content}
    </Stack>
  );
}
