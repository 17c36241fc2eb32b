import { Badge, Button, Group, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useAccess } from '../api/account';
import type { Schemas } from '../api/request';
import { useEditable } from '../frame/settings';
import { useSchemaChange } from '../tables/SchemaChange';
import { ButtonLink } from '../ui/ButtonLink';
import { Code } from '../ui/Code';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { plural } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { advisors } from './advisors';

type Finding = Schemas['AdvisorFinding'];

const VIEW_DANGER = 'Apps lose access to the protected rows that this view shows.';

/** The title of each kind, the tab of its table, and what its fix can break. */
const KINDS: Record<Finding['kind'], { title: string; tab?: string; danger?: string }> = {
  query_near_limit: { title: 'Query is approaching a limit', tab: 'indexes' },
  rls_disabled: {
    title: 'Table is exposed without row-level security',
    tab: 'policies',
    danger: 'Apps lose access to every row that no policy allows.',
  },
  auth_users_exposed: { title: 'View exposes user accounts', danger: VIEW_DANGER },
  security_definer_view: { title: 'View bypasses row-level security', danger: VIEW_DANGER },
  materialized_view_in_api: {
    title: 'Materialized view exposes protected rows',
    danger: 'Apps can no longer read this materialized view.',
  },
  recursive_policy: { title: 'Recursive policy', tab: 'policies' },
  unordered_policy_limit: { title: 'Policy depends on an arbitrary row', tab: 'policies' },
  policy_translation_kept: { title: 'Policy keeps an earlier translation', tab: 'policies' },
  policy_owner_unknown: { title: 'Policy may be left over from SQL', tab: 'policies' },
  function_call_changed: { title: 'Call now reaches your function' },
  index_translation_changed: { title: 'Index changed by an upgrade', tab: 'indexes' },
  unique_key_outdated: { title: 'Unique key compares stored values', tab: 'indexes' },
  generated_value_stale: {
    title: 'Generated values may be outdated',
    danger: 'Stored values change, and the update fires triggers and webhooks.',
  },
  policy_translation_changed: { title: 'Upgrade changed a policy', tab: 'policies' },
  anonymous_definer: {
    title: 'Definer function is open to anonymous callers',
    danger: 'Apps can no longer call this function before a user signs in.',
  },
  missing_index: { title: 'Missing index', tab: 'indexes' },
  skipped_index: { title: 'Index serves no query', tab: 'indexes' },
  unindexed_policy: { title: 'Policy without an index', tab: 'policies' },
  unused_index: {
    title: 'Unused index',
    tab: 'indexes',
    danger: 'A query that runs rarely may still need this index.',
  },
};

const COLORS: Record<Finding['severity'], string> = {
  critical: 'red',
  warning: 'orange',
  info: 'blue',
};

export function AdvisorsPage() {
  const { data, error, refetch } = useQuery(advisors);
  const editable = useEditable('sql');
  const canOpen = useAccess('collections') !== 'none';
  const [dialog, propose] = useSchemaChange();
  return (
    <Stack maw={1000}>
      <PageHeader
        title="Advisors"
        meta={data && plural(data.items.length, 'finding')}
        description="Security and performance problems, with the SQL that fixes them."
      >
        <Button size="xs" variant="default" onClick={() => refetch()}>
          Refresh
        </Button>
      </PageHeader>
      <Failure error={error} />
      {data && data.unanswered.length > 0 && (
        <Text size="sm" className="warning">
          Node {data.unanswered.join(', ')} is not responding, so findings may be missing.
        </Text>
      )}
      {data?.items.length === 0 && (
        <Empty
          title="No problems found"
          action={<ButtonLink to="/slow-queries">View query performance</ButtonLink>}
        >
          Findings about indexes and limits depend on the queries that the nodes have served.
        </Empty>
      )}
      {data?.items.map(({ kind, severity, object, collection, detail, sql }) => {
        // A newer node can report other kinds.
        const { title, tab, danger } = KINDS[kind] ?? { title: kind };
        const summary = `Fix ${kind.replaceAll('_', ' ')} ${collection ?? ''}`;
        return (
          <Stack
            key={`${object} ${detail}`}
            component="article"
            className="card wrap"
            p="sm"
            gap="xs"
          >
            <Group justify="space-between" gap="xs">
              <Group gap="xs">
                <Badge size="sm" variant="light" tt="capitalize" color={COLORS[severity]}>
                  {severity}
                </Badge>
                <Title order={2}>{title}</Title>
              </Group>
              <Group gap="xs">
                {canOpen && collection && !collection.startsWith('_') && (
                  <ButtonLink
                    to="/collections/$collection"
                    params={{ collection }}
                    search={{ tab }}
                  >
                    Open table
                  </ButtonLink>
                )}
                {editable && sql && (
                  <Button
                    size="xs"
                    onClick={() => propose({ title, submit: 'Apply fix', summary, sql, danger })}
                  >
                    Review fix
                  </Button>
                )}
              </Group>
            </Group>
            <Text size="sm" fw={600}>
              <code>{object}</code>
            </Text>
            <Text size="sm">{detail}</Text>
            {sql && <Code text={sql} label={`${title}: ${object}: ${sql}`} isWrapped />}
          </Stack>
        );
      })}
      {dialog}
    </Stack>
  );
}
