import { Group, Loader, Stack, Table, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { linkOptions } from '@tanstack/react-router';
import type { Collection } from '../api/queries';
import { functions, type Trigger, triggerProblems, webhooks } from '../functions/functions';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { PageLink } from '../ui/PageLink';

/** Everything that runs when a collection's documents change. */
export function CollectionTriggers({ collection }: { collection: Collection }) {
  const { name, sql_triggers: sqlTriggers = [] } = collection;
  const deployed = useQuery(functions);
  const hooks = useQuery(webhooks);
  if (deployed.isLoading || hooks.isLoading) return <Loader size="sm" />;

  const describe = (triggers: Trigger[]) =>
    triggers
      .filter((trigger) => trigger.kind === 'database' && trigger.collection === name)
      .map((trigger) => ({
        when: `After ${trigger.events?.join(', ') ?? 'every change'}`,
        problems: triggerProblems(trigger),
      }));
  const rows = [
    ...sqlTriggers.map((trigger) => ({
      name: trigger,
      type: 'SQL trigger',
      when: 'In the transaction of the write',
      problems: [],
      link: linkOptions({ to: '/sql', search: { tab: 'triggers', open: `${name}/${trigger}` } }),
    })),
    ...(deployed.data ?? []).flatMap((fn) =>
      describe(fn.triggers).map((trigger) => ({
        ...trigger,
        name: fn.name,
        type: 'Function',
        link: linkOptions({
          to: '/functions/$name',
          params: { name: fn.name },
          search: { tab: 'triggers' },
        }),
      })),
    ),
    ...(hooks.data ?? []).flatMap((hook) =>
      describe(hook.triggers).map((trigger) => ({
        ...trigger,
        name: hook.name,
        type: 'Webhook',
        link: linkOptions({ to: '/functions' }),
      })),
    ),
  ];
  const error = deployed.error ?? hooks.error;
  const actions = (
    <>
      <ButtonLink to="/functions">Add a function or webhook</ButtonLink>
      <ButtonLink to="/sql">Write a SQL trigger</ButtonLink>
    </>
  );
  if (rows.length === 0 && !error)
    return (
      <Empty title="No triggers" action={actions}>
        A trigger runs a function, calls a webhook or runs SQL when a{' '}
        {collection.defined_in_sql ? 'row' : 'document'} in {name} changes.
      </Empty>
    );
  return (
    <Stack>
      <Failure error={error} />
      <Table.ScrollContainer minWidth={520} className="card">
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Name</Table.Th>
              <Table.Th>Type</Table.Th>
              <Table.Th>Runs</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {rows.map((row, index) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: triggers have no identity
              <Table.Tr key={index}>
                <Table.Td>
                  <PageLink size="sm" {...row.link}>
                    {row.name}
                  </PageLink>
                </Table.Td>
                <Table.Td>{row.type}</Table.Td>
                <Table.Td>
                  {row.when}
                  {row.problems.map((problem) => (
                    <Text key={problem} size="sm" className="warning">
                      {problem}
                    </Text>
                  ))}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      <Group gap="xs">{actions}</Group>
    </Stack>
  );
}
