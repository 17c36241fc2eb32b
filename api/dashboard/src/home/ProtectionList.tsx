import { Group, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useAccess, useAccount } from '../api/account';
import { useField } from '../api/description';
import { backups } from '../backups/backups';
import { useCollections } from '../frame/navigation';
import { settings } from '../sign-in/settings';
import { PageLink } from '../ui/PageLink';
import { admins } from '../users/users';
import { unprotected } from './unprotected';

/** Changes made here are seen at once, those made elsewhere after this time. */
const PAUSE_MS = 300_000;

/** What is not protected yet; nothing while all is well. */
export function ProtectionList() {
  const self = useAccount()?.id;
  const readsUsers = useAccess('users') !== 'none';
  const readsSettings = useAccess('settings') !== 'none';
  // Older nodes list all users in place of admins.
  const listsAdmins = useField('Attributes', 'operator_role');
  const hasData = (useCollections()?.length ?? 0) > 0;
  const rarely = { staleTime: PAUSE_MS, refetchInterval: PAUSE_MS };
  const found = unprotected({
    page: location,
    now: Date.now(),
    self,
    admins: useQuery({ ...admins, ...rarely, enabled: readsUsers && listsAdmins }).data,
    settings: useQuery({ ...settings, ...rarely, enabled: readsSettings }).data,
    backups: useQuery({ ...backups, ...rarely, enabled: readsSettings && hasData }).data,
  });
  if (found.length === 0) return null;
  return (
    <Stack className="card" p="sm" gap="xs" component="section" aria-labelledby="unprotected">
      <Title order={2} id="unprotected">
        Security recommendations
      </Title>
      <Stack component="ul" gap="xs" m={0} p={0}>
        {found.map(({ title, text, action, link }) => (
          <Group
            key={title}
            component="li"
            justify="space-between"
            wrap="nowrap"
            align="flex-start"
          >
            <div>
              <Text size="sm" fw={500}>
                {title}
              </Text>
              <Text size="sm" c="dimmed">
                {text}
              </Text>
            </div>
            <PageLink {...link} size="sm" style={{ flexShrink: 0 }}>
              {action}
            </PageLink>
          </Group>
        ))}
      </Stack>
    </Stack>
  );
}
