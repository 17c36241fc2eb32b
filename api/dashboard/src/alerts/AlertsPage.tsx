import { Loader, Stack, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useEditable } from '../frame/settings';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { PageHeader } from '../ui/PageHeader';
import { type AlertOverview, alerts } from './alerts';
import { Receivers } from './Receivers';
import { Rules } from './Rules';

const ENDED_SHOWN = 20;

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
            <List title="Active" items={data.active} />
          )}
          <Receivers items={data.receivers} editable={editable} />
          {data.warnings?.map((warning) => (
            <Text key={warning} size="sm" role="status">
              <span className="warning">Warning:</span> {warning}
            </Text>
          ))}
          <Rules overview={data} editable={editable} />
          {data.ended.length > 0 && (
            <List title="Resolved" items={data.ended.slice(0, ENDED_SHOWN)} />
          )}
        </>
      )}
    </Stack>
  );
}

function List({ title, items }: { title: string; items: AlertOverview['active'] }) {
  return (
    <Stack gap="xs" component="section" aria-label={title}>
      <Title order={2}>{title}</Title>
      {items.map((alert) => (
        <Stack
          key={`${alert.rule} ${alert.began_at} ${JSON.stringify(alert.labels)}`}
          className="card"
          p="sm"
          gap={4}
        >
          <Text fw={600}>
            <span className={alert.severity === 'critical' ? 'failure' : 'warning'}>
              {alert.severity}
            </span>{' '}
            {alert.summary}
          </Text>
          {!alert.ended_at && <Text size="sm">{alert.advice}</Text>}
          <Text size="xs" c="dimmed">
            since {time(alert.began_at)}
            {alert.ended_at && `, until ${time(alert.ended_at)}`}
          </Text>
        </Stack>
      ))}
    </Stack>
  );
}
