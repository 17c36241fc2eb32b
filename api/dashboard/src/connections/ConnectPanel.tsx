import { Button, Stack, Tabs, Text, Title } from '@mantine/core';
import type { Schemas } from '../api/request';
import { Code } from '../ui/Code';
import { Empty } from '../ui/Empty';
import { PageLink } from '../ui/PageLink';
import { saveFile } from '../ui/saveFile';
import { CA_FILE, DRIVERS } from './drivers';
import { findPostgresEndpoint } from './endpoints';
import { useSupabaseClientCode } from './useSupabaseClientCode';

const SUPABASE = 'supabase-js';

/** Connection code for each client, with all hosts and the CA. */
export function ConnectPanel({ list }: { list: Schemas['ConnectionList'] }) {
  const supabaseCode = useSupabaseClientCode();
  const endpoint = findPostgresEndpoint(list, location.hostname);
  const ca = list.domains?.includes(location.hostname) ? undefined : list.ca_certificate;
  return (
    <Stack gap="xs" component="section">
      <Title order={2}>Connect</Title>
      <Tabs defaultValue={SUPABASE} keepMounted={false}>
        <Tabs.List mb="xs" aria-label="Client">
          {[SUPABASE, ...DRIVERS.map(({ name }) => name)].map((name) => (
            <Tabs.Tab key={name} value={name}>
              {name}
            </Tabs.Tab>
          ))}
        </Tabs.List>
        <Tabs.Panel value={SUPABASE}>
          <Code text={supabaseCode} label={`Code for ${SUPABASE}`} isWrapped />
          {ca && (
            <Text size="sm" mt="xs">
              Start Node.js with <code>NODE_EXTRA_CA_CERTS={CA_FILE}</code>. A browser must trust
              this CA too.
            </Text>
          )}
        </Tabs.Panel>
        {DRIVERS.map(({ name, format, note }) => (
          <Tabs.Panel key={name} value={name}>
            {endpoint ? (
              <Stack gap="xs">
                <Code text={format(endpoint)} label={`Code for ${name}`} isWrapped />
                {note && <Text size="sm">{note}</Text>}
                {!list.local_url && <LoginHint />}
              </Stack>
            ) : (
              <Empty title="The PostgreSQL port is closed">
                Start the nodes with --postgres-addr to open it.
              </Empty>
            )}
          </Tabs.Panel>
        ))}
      </Tabs>
      {ca && (
        <Button
          size="xs"
          variant="default"
          mr="auto"
          onClick={() => saveFile(CA_FILE, new Blob([ca]))}
        >
          Download {CA_FILE}
        </Button>
      )}
    </Stack>
  );
}

function LoginHint() {
  return (
    <Text size="sm">
      To log in,{' '}
      <PageLink to="/keys" size="sm" underline="always">
        create a service or read-only key
      </PageLink>{' '}
      with a database user, and replace USER and KEY.
    </Text>
  );
}
