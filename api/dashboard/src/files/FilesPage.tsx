import { Stack, Tabs, Title } from '@mantine/core';
import { getRouteApi } from '@tanstack/react-router';
import { useAccess } from '../api/account';
import { useOperation } from '../api/description';
import { useEditable } from '../frame/settings';
import { Policies } from '../policies/Policies';
import { Buckets } from './Buckets';
import { Folder } from './Folder';
import { ObjectStores } from './ObjectStores';
import { S3Keys } from './S3Keys';
import { SignedUrls } from './SignedUrls';

const route = getRouteApi('/files');

/** Files in buckets: what is there, who may have it, and links to it. */
export function FilesPage() {
  const { bucket, tab = 'files' } = route.useSearch();
  const navigate = route.useNavigate();
  const editable = useEditable('files');
  const protectable = useOperation('get', '/admin/collections/{collection}/policies');
  // S3 keys and credentials of object stores open all files: they are for owners.
  const seesKeys = useAccess('settings') !== 'none';
  const storesEditable = useEditable('settings');
  const speaksS3 = useOperation('get', '/admin/s3-keys') && seesKeys;
  const hasStores = useOperation('get', '/admin/storage/stores');
  const revocable = useOperation('get', '/admin/storage/signed-urls');
  return (
    <Stack maw={1200}>
      <Title order={1}>Files</Title>
      <Tabs
        value={tab}
        onChange={(to) =>
          navigate({
            search: (before) => ({
              ...before,
              tab: to === 'files' ? undefined : (to ?? undefined),
            }),
          })
        }
        keepMounted={false}
      >
        <Tabs.List mb="md">
          <Tabs.Tab value="files">{bucket ? `Bucket ${bucket}` : 'Buckets'}</Tabs.Tab>
          {protectable && <Tabs.Tab value="policies">Policies</Tabs.Tab>}
          {speaksS3 && !bucket && <Tabs.Tab value="s3">S3</Tabs.Tab>}
          {hasStores && !bucket && <Tabs.Tab value="stores">Object stores</Tabs.Tab>}
          {revocable && bucket && <Tabs.Tab value="links">Signed URLs</Tabs.Tab>}
        </Tabs.List>
        <Tabs.Panel value="files">
          {bucket ? (
            <Folder bucket={bucket} editable={editable} />
          ) : (
            <Buckets editable={editable} />
          )}
        </Tabs.Panel>
        <Tabs.Panel value="policies">
          <Policies collection="_objects" editable={editable} />
        </Tabs.Panel>
        <Tabs.Panel value="s3">
          <S3Keys editable={editable} />
        </Tabs.Panel>
        <Tabs.Panel value="stores">
          <ObjectStores editable={storesEditable} />
        </Tabs.Panel>
        {bucket && (
          <Tabs.Panel value="links">
            <SignedUrls bucket={bucket} editable={editable} />
          </Tabs.Panel>
        )}
      </Tabs>
    </Stack>
  );
}
