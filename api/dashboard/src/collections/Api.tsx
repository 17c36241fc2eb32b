import { SegmentedControl, Stack, Text, Title } from '@mantine/core';
import { useLocalStorage } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { ADDRESS } from '../api/site';
import { useSupabaseClientCode } from '../connections/useSupabaseClientCode';
import { list } from '../documents/store';
import { ViewAs } from '../policies/ViewAs';
import { Code } from '../ui/Code';
import { PageLink } from '../ui/PageLink';
import { examples, LANGUAGES, type Language, setup } from './calls';

/** Each call of an app, with the names of this collection. */
export function Api({ collection }: { collection: string }) {
  const [language, setLanguage] = useLocalStorage<Language>({
    key: 'aerodb.language',
    defaultValue: 'JavaScript',
  });
  const { data } = useQuery({
    queryKey: ['sample', collection],
    queryFn: ({ signal }) => list(collection, {}, null, signal, 1),
  });
  const clientCode = useSupabaseClientCode();
  const document = data?.items[0];
  return (
    <Stack maw={860}>
      <SegmentedControl
        size="xs"
        value={language}
        onChange={(to) => setLanguage(to as Language)}
        data={[...LANGUAGES]}
        style={{ alignSelf: 'flex-start' }}
      />
      <Text size="sm">
        Use a publishable key in browsers, where policies control what each user can access. Use a
        scoped key on servers.{' '}
        <PageLink to="/keys" underline="always">
          API keys
        </PageLink>
      </Text>
      <Code text={setup(ADDRESS, clientCode)[language]} label="Setup" />
      <ViewAs collection={collection} />
      {examples(collection, document).map(({ title, about, code }) => (
        <Stack key={title} gap={6} component="section">
          <Title order={2}>{title}</Title>
          {about && <Text size="sm">{about}</Text>}
          <Code text={code[language]} label={title} />
        </Stack>
      ))}
      <Text size="sm">
        For transactions, cursors and point-in-time reads, use the native API:{' '}
        <PageLink
          to="/explorer"
          search={{ operation: 'listDocuments', collection }}
          underline="always"
        >
          API reference
        </PageLink>
      </Text>
    </Stack>
  );
}
