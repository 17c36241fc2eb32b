import { Badge, Group, Loader, Stack, Table, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useEditable } from '../frame/settings';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { humanize, time } from '../ui/format';
import { ListTable } from '../ui/ListTable';
import { PageHeader } from '../ui/PageHeader';
import { type AlertOverview, alerts } from './alerts';
import { nameRule } from './names';
import { Receivers } from './Receivers';
import { Rules } from './Rules';
import { findSilenceEnd } from './states';

type Alert = AlertOverview['active'][number];

const ENDED_SHOWN = 20;

const isCritical = ({ severity }: Alert) => severity === 'critical';
const keyOf = ({ rule, began_at, labels }: Alert) =>
  `${rule} ${began_at} ${JSON.stringify(labels)}`;

/** Firing and resolved alerts, their receivers and their rules. */
export function AlertsPage() {
  const { data, error } = useQuery(alerts);
  const editable = useEditable('collections');
  return (
    <Stack maw={1200}>
      <PageHeader
        title="Alerts"
        description="Get notified by email or webhook when something needs attention."
      />
      {error && <Failure error={error} />}
      {!data && !error && <Loader size="sm" />}
      {data && (
        <>
          {data.active.length === 0 ? (
            <Empty title="No active alerts">No rule is firing.</Empty>
          ) : (
            <FiringAlerts overview={data} />
          )}
          {data.ended.length > 0 && <ResolvedAlerts items={data.ended.slice(0, ENDED_SHOWN)} />}
          <Receivers items={data.receivers} editable={editable} />
          {data.warnings?.map((warning) => (
            <Text key={warning} size="sm" role="status">
              <span className="warning">Warning:</span> {warning}
            </Text>
          ))}
          <Rules overview={data} editable={editable} />
        </>
      )}
    </Stack>
  );
}

/** Critical alerts come first. */
function FiringAlerts({ overview }: { overview: AlertOverview }) {
  const items = overview.active.toSorted((a, b) => Number(isCritical(b)) - Number(isCritical(a)));
  return (
    <Stack gap="xs" component="section" aria-label="Firing">
      <Title order={2}>Firing</Title>
      {items.map((alert) => {
        const silenceEnd = findSilenceEnd(overview.silences, alert.rule);
        return (
          <Stack key={keyOf(alert)} className="card" p="sm" gap={4}>
            <Group gap="xs">
              <Title order={3} size="h6" className="wrap">
                {nameRule(alert.rule)}
              </Title>
              <Badge variant="light" tt="none" color={isCritical(alert) ? 'red' : 'orange'}>
                {humanize(alert.severity)}
              </Badge>
            </Group>
            <Text size="sm" className="wrap">
              {alert.summary} {alert.advice}
            </Text>
            <Text size="xs" c="dimmed">
              Since {time(alert.began_at)}
              {silenceEnd && `, silenced until ${time(silenceEnd)}`}
            </Text>
          </Stack>
        );
      })}
    </Stack>
  );
}

function ResolvedAlerts({ items }: { items: Alert[] }) {
  return (
    <Stack gap="xs" component="section" aria-label="Resolved">
      <Title order={2}>Resolved</Title>
      <ListTable headers={['Alert', 'Summary', 'Fired', 'Resolved']} minWidth={720}>
        {items.map((alert) => (
          <Table.Tr key={keyOf(alert)}>
            <Table.Td fw={500}>{nameRule(alert.rule)}</Table.Td>
            <Table.Td>{alert.summary}</Table.Td>
            <Table.Td>{time(alert.began_at)}</Table.Td>
            <Table.Td>{time(alert.ended_at ?? undefined)}</Table.Td>
          </Table.Tr>
        ))}
      </ListTable>
    </Stack>
  );
}
