import { Group, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { advisors } from '../advisors/advisors';
import { useAccess, useAccount } from '../api/account';
import { settings } from '../sign-in/settings';
import { PageLink } from '../ui/PageLink';
import { admins } from '../users/users';
import { type ReadinessEntry, unprotected } from './unprotected';

/** Changes made here are seen at once, those made elsewhere after this time. */
const PAUSE_MS = 300_000;

/** Shows the parts between backticks as code. */
const formatCode = (text: string) =>
  text.split('`').map((part, index) => (index % 2 ? <code key={part}>{part}</code> : part));

/** What the cluster still lacks for production. */
export function useReadiness(): ReadinessEntry[] {
  const self = useAccount()?.id;
  const readsUsers = useAccess('users') !== 'none';
  const readsSettings = useAccess('settings') !== 'none';
  const rarely = { staleTime: PAUSE_MS, refetchInterval: PAUSE_MS };
  return unprotected({
    self,
    admins: useQuery({ ...admins, ...rarely, enabled: readsUsers }).data,
    settings: useQuery({ ...settings, ...rarely, enabled: readsSettings }).data,
    report: useQuery({ ...advisors, refetchInterval: PAUSE_MS }).data,
  });
}

/** The readiness list. Hidden if nothing is missing. */
export function ProtectionList({ entries }: { entries: ReadinessEntry[] }) {
  if (entries.length === 0) return null;
  return (
    <Stack className="card" p="sm" gap="xs" component="section" aria-labelledby="unprotected">
      <Title order={2} id="unprotected">
        Production readiness
      </Title>
      <Stack component="ul" gap="xs" m={0} p={0}>
        {entries.map(({ title, text, action, link }) => (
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
                {formatCode(text)}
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
