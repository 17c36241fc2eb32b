import { Badge, Button, Stack, Table, Text } from '@mantine/core';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { step, write } from '../api/request';
import { useEditable } from '../frame/settings';
import { Code } from '../ui/Code';
import { confirm } from '../ui/confirm';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { PageLink } from '../ui/PageLink';
import { type Key, keys, usePublishableKeys } from './keys';
import { NewKey } from './NewKey';

const COLORS: Record<Key['kind'], string> = {
  publishable: 'green',
  scoped: 'blue',
  read_only: 'violet',
  service: 'orange',
};

/** Lists, creates and revokes API keys. */
export function KeysPage() {
  const client = useQueryClient();
  const { data, error } = useQuery(keys);
  const editable = useEditable('settings');
  const texts = usePublishableKeys();
  const [shown, setShown] = useState<string | null>(null);

  const revoke = (key: Key) =>
    confirm({
      title: `Revoke the key “${key.name}”?`,
      text: 'All nodes immediately reject requests that use this key. This cannot be undone.',
      action: 'Revoke',
      message: `Revoked ${key.name}`,
      work: async () => {
        await write('DELETE', `/admin/api-keys/${step(key.id)}`);
        await client.invalidateQueries({ queryKey: keys.queryKey });
      },
    });

  return (
    <Stack maw={1200}>
      <PageHeader
        title="API keys"
        description="Use a publishable key in web and mobile apps, where users also sign in. Use a scoped key for jobs and servers. A service key has full access."
      >
        {editable && <NewKey />}
      </PageHeader>
      {error && <Failure error={error} />}
      {shown && texts[shown] && (
        <Code
          text={texts[shown]}
          label={`Key “${data?.find(({ id }) => id === shown)?.name ?? ''}”`}
        />
      )}
      {data && (
        <Table.ScrollContainer minWidth={820} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Type</Table.Th>
                <Table.Th>Permissions</Table.Th>
                <Table.Th>Created</Table.Th>
                <Table.Th>Last used</Table.Th>
                <Table.Th>Expires</Table.Th>
                <Table.Td />
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.map((key) => (
                <Table.Tr key={key.id}>
                  <Table.Td>
                    <PageLink size="sm" to="/audit" search={{ actor: key.id }}>
                      {key.name}
                    </PageLink>
                  </Table.Td>
                  <Table.Td>
                    <Badge size="sm" variant="dot" color={COLORS[key.kind]} tt="none">
                      {key.kind.replace('_', '-')}
                    </Badge>
                  </Table.Td>
                  <Table.Td>
                    {rights(key)}
                    {key.database_user && `, database user ${key.database_user}`}
                  </Table.Td>
                  <Table.Td>{time(key.created_at)}</Table.Td>
                  <Table.Td>{time(key.last_used_at ?? undefined)}</Table.Td>
                  <Table.Td>{ends(key)}</Table.Td>
                  <Table.Td className="number">
                    {texts[key.id] && (
                      <Button
                        size="compact-xs"
                        variant="default"
                        mr={4}
                        onClick={() => setShown(shown === key.id ? null : key.id)}
                        aria-expanded={shown === key.id}
                        aria-label={`Show ${key.name}`}
                      >
                        Show
                      </Button>
                    )}
                    {editable && (
                      <Button
                        size="compact-xs"
                        variant="default"
                        onClick={() => revoke(key)}
                        aria-label={`Revoke ${key.name}`}
                      >
                        Revoke
                      </Button>
                    )}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
    </Stack>
  );
}

function rights(key: Key): string {
  if (key.kind === 'service') return 'full access';
  if (key.kind === 'publishable') return 'anonymous access';
  if (key.kind === 'read_only') return 'read access';
  const operations = key.operations?.join(', ') ?? 'all operations';
  return `${operations} in ${key.collections?.join(', ') ?? 'all collections'}`;
}

function ends(key: Key) {
  if (!key.expires_at) return 'never';
  const over = Date.parse(key.expires_at) < Date.now();
  return (
    <Text size="sm" className={over ? 'failure' : ''}>
      {over && 'expired '}
      {time(key.expires_at)}
    </Text>
  );
}
