import { Button, Code, Group, Stack, Table } from '@mantine/core';
import { IconPlus } from '@tabler/icons-react';
import { useQuery, useQueryClient } from '@tanstack/react-query';
import { useState } from 'react';
import { useEditable } from '../frame/settings';
import { confirm } from '../ui/confirm';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { PageHeader } from '../ui/PageHeader';
import { RuleForm } from './RuleForm';
import {
  CALLERS,
  COUNTED_BY,
  DEFAULT_CALLERS,
  deleteRule,
  describeLimit,
  KINDS,
  rateLimits,
} from './rules';

/** Lists, creates, edits and deletes rate limit rules. */
export function RateLimitsPage() {
  const client = useQueryClient();
  const { data, error } = useQuery(rateLimits);
  const editable = useEditable('collections');
  // The name of the rule in the form; empty for a new one.
  const [edited, setEdited] = useState<string | null>(null);
  const rules = Object.entries(data?.rules ?? {});

  function confirmDelete(name: string) {
    confirm({
      title: `Delete the rate limit ${name}?`,
      text: 'It stops limiting requests immediately.',
      action: 'Delete',
      message: `Deleted ${name}`,
      work: async () => {
        await deleteRule(name);
        await client.invalidateQueries({ queryKey: rateLimits.queryKey });
      },
    });
  }

  return (
    <Stack maw={1200}>
      <PageHeader
        title="Rate limits"
        description="Requests over a limit get status 429. Each node counts separately, and a write counts once for each document that it names."
      >
        {editable && data && (
          <Button size="xs" leftSection={<IconPlus size={14} />} onClick={() => setEdited('')}>
            New rate limit
          </Button>
        )}
      </PageHeader>
      {error && <Failure error={error} />}
      {data && rules.length === 0 && (
        <Empty
          title="No rate limits"
          action={
            editable && (
              <Button size="xs" variant="default" onClick={() => setEdited('')}>
                Add a rate limit
              </Button>
            )
          }
        >
          A rate limit protects a collection, RPC, function or bucket from a runaway client.
        </Empty>
      )}
      {rules.length > 0 && (
        <Table.ScrollContainer minWidth={900} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Name</Table.Th>
                <Table.Th>Target</Table.Th>
                <Table.Th>Operations</Table.Th>
                <Table.Th>Callers</Table.Th>
                <Table.Th>Counted by</Table.Th>
                <Table.Th>Limit</Table.Th>
                {editable && <Table.Th>Actions</Table.Th>}
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {rules.map(([name, rule]) => (
                <Table.Tr key={name}>
                  <Table.Td>{name}</Table.Td>
                  <Table.Td>
                    {KINDS[rule.kind]} <Code>{rule.target}</Code>
                  </Table.Td>
                  <Table.Td>{rule.operations?.join(', ') || 'All'}</Table.Td>
                  <Table.Td>
                    {rule.callers?.map((caller) => CALLERS[caller]).join(', ') || DEFAULT_CALLERS}
                  </Table.Td>
                  <Table.Td>{COUNTED_BY[rule.per]}</Table.Td>
                  <Table.Td>{describeLimit(rule.requests, rule.period_seconds)}</Table.Td>
                  {editable && (
                    <Table.Td>
                      <Group gap="xs" wrap="nowrap">
                        <Button
                          size="xs"
                          variant="default"
                          aria-label={`Edit ${name}`}
                          onClick={() => setEdited(name)}
                        >
                          Edit
                        </Button>
                        <Button
                          size="xs"
                          variant="default"
                          aria-label={`Delete ${name}`}
                          onClick={() => confirmDelete(name)}
                        >
                          Delete
                        </Button>
                      </Group>
                    </Table.Td>
                  )}
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {data && edited !== null && (
        <RuleForm name={edited} rules={data.rules} onClose={() => setEdited(null)} />
      )}
    </Stack>
  );
}
