import { Stack, Tabs } from '@mantine/core';
import { getRouteApi } from '@tanstack/react-router';
import { useEditable } from '../frame/settings';
import { PageHeader } from '../ui/PageHeader';
import { Buckets } from './Buckets';
import { Folder } from './Folder';
import { ObjectStores } from './ObjectStores';
import { S3Keys } from './S3Keys';
import { SignedUrls } from './SignedUrls';
import { StoragePolicies } from './StoragePolicies';

const route = getRouteApi('/files');

/** The pages of the Storage section. */
export function FilesPage() {
  const { bucket, tab } = route.useSearch();
  const editable = useEditable('files');
  // The credentials of object stores give access to all files, so only owners change them.
  const storesEditable = useEditable('settings');
  const view = [
    {
      tab: 'policies',
      title: 'Storage policies',
      description: 'Who can read and write files.',
      content: <StoragePolicies editable={editable} />,
    },
    { tab: 's3', title: 'S3 access', content: <S3Keys editable={editable} /> },
    { tab: 'stores', title: 'Object stores', content: <ObjectStores editable={storesEditable} /> },
  ].find((one) => one.tab === tab);
  return (
    <Stack maw={1200}>
      {view ? (
        <>
          <PageHeader title={view.title} description={view.description} />
          {view.content}
        </>
      ) : bucket ? (
        <BucketTabs key={bucket} bucket={bucket} editable={editable} />
      ) : (
        <Buckets editable={editable} />
      )}
    </Stack>
  );
}

function BucketTabs({ bucket, editable }: { bucket: string; editable: boolean }) {
  const { tab } = route.useSearch();
  const navigate = route.useNavigate();
  return (
    <>
      <PageHeader title={bucket} />
      <Tabs
        value={tab === 'links' ? tab : 'files'}
        onChange={(to) =>
          navigate({ search: (before) => ({ ...before, tab: to === 'links' ? to : undefined }) })
        }
        keepMounted={false}
      >
        <Tabs.List mb="md">
          <Tabs.Tab value="files">Files</Tabs.Tab>
          <Tabs.Tab value="links">Signed URLs</Tabs.Tab>
        </Tabs.List>
        <Tabs.Panel value="files">
          <Folder bucket={bucket} editable={editable} />
        </Tabs.Panel>
        <Tabs.Panel value="links">
          <SignedUrls bucket={bucket} editable={editable} />
        </Tabs.Panel>
      </Tabs>
    </>
  );
}
