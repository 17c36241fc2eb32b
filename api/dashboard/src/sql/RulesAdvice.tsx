import { Code, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { definitions } from './sql';

const STATEMENT = 'ALTER DATABASE postgres SET aerodb.postgres_rules = on';

/** Recommends PostgreSQL's access rules to a cluster that has SQL tables and has them off. */
export function RulesAdvice() {
  const { data } = useQuery(definitions);
  // Older nodes lack the setting and omit the field.
  if (data?.postgres_rules !== false || data.tables.length === 0) return null;
  return (
    <Text size="sm" role="note">
      Clients have more access to SQL tables than in PostgreSQL, such as to earlier row versions.
      Recommended, unless your app relies on that: <Code>{STATEMENT}</Code>
    </Text>
  );
}
