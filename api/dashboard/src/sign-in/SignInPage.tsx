import { Loader, Stack } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useEditable } from '../frame/settings';
import { Failure } from '../ui/Failure';
import { PageHeader } from '../ui/PageHeader';
import { General } from './General';
import { KeptMails } from './KeptMails';
import { Mails } from './Mails';
import { Providers } from './Providers';
import { settings } from './settings';

const route = getRouteApi('/sign-in');

const VIEWS = [
  {
    tab: 'general',
    title: 'Auth settings',
    description: 'How users sign up and sign in to your app.',
    Content: General,
  },
  {
    tab: 'providers',
    title: 'Providers',
    description: 'Let users sign in with an OAuth or OIDC provider.',
    Content: Providers,
  },
  {
    tab: 'mails',
    title: 'Email',
    description: 'The SMTP server, and the emails that users receive.',
    Content: Mails,
  },
  {
    tab: 'kept',
    title: 'Captured emails',
    description: 'Emails that were kept for testing instead of being sent.',
    Content: KeptMails,
  },
] as const;

/** The configuration pages of the Auth section. */
export function SignInPage() {
  const { tab } = route.useSearch();
  const editable = useEditable('settings');
  const { data, error } = useQuery(settings);
  const { title, description, Content } = VIEWS.find((view) => view.tab === tab) ?? VIEWS[0];
  return (
    <Stack maw={900}>
      <PageHeader title={title} description={description} />
      {error && <Failure error={error} />}
      {!data && !error && <Loader size="sm" />}
      {data && <Content settings={data} editable={editable} />}
    </Stack>
  );
}
