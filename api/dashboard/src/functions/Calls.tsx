import { Badge, Stack, Table, Text, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { bytes, duration, plural, time } from '../ui/format';
import { Chart } from '../ui/LazyChart';
import { FailedCalls } from './FailedCalls';
import { type Fn, invocations, isColdStart } from './functions';

/** The last calls, and calls of triggers that failed. */
export function Calls({ fn, editable }: { fn: Fn; editable: boolean }) {
  const { data, error } = useQuery(invocations(fn.name));
  return (
    <Stack>
      <FailedCalls title="Failed trigger invocations" name={fn.name} editable={editable} />
      {error && <Failure error={error} />}
      {data?.length === 0 && (
        <Empty title="No recent invocations">
          Recent invocations appear here with their resource usage.
        </Empty>
      )}
      {data && data.length > 0 && (
        <Text size="sm">
          {plural(data.filter((one) => isColdStart(one, fn)).length, 'cold start')} in the last{' '}
          {plural(data.length, 'invocation')}. A cold start has to load or compile the code first.
        </Text>
      )}
      {data && data.length > 1 && (
        <Stack className="card" p="sm" gap="xs">
          <Title order={2}>Invocation time</Title>
          <Chart
            times={data.map(({ time }) => Date.parse(time) / 1000)}
            series={[
              { label: 'duration', values: data.map(({ duration_ms }) => duration_ms) },
              { label: 'CPU time', values: data.map(({ cpu_ms }) => cpu_ms) },
            ]}
            unit="ms"
            label="Duration and CPU time of recent invocations"
          />
        </Stack>
      )}
      {data && data.length > 0 && (
        <Table.ScrollContainer minWidth={820} className="card">
          <Table>
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Time</Table.Th>
                <Table.Th>Source</Table.Th>
                <Table.Th>Result</Table.Th>
                <Table.Th>Start</Table.Th>
                <Table.Th className="number">Duration</Table.Th>
                <Table.Th className="number">CPU</Table.Th>
                <Table.Th className="number">Memory</Table.Th>
                <Table.Th className="number">Node</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.toReversed().map((one) => (
                <Table.Tr key={one.request_id + one.time}>
                  <Table.Td title={`request ${one.request_id}`}>{time(one.time)}</Table.Td>
                  <Table.Td>{one.cause}</Table.Td>
                  <Table.Td>
                    <Text size="sm" className={one.error ? 'failure' : ''}>
                      {one.error ?? one.status}
                    </Text>
                  </Table.Td>
                  <Table.Td>
                    {isColdStart(one, fn) ? (
                      <Badge size="sm" variant="dot" color="blue" tt="none">
                        cold
                      </Badge>
                    ) : (
                      'warm'
                    )}
                  </Table.Td>
                  <Table.Td className="number">{duration(one.duration_ms)}</Table.Td>
                  <Table.Td className="number">{duration(one.cpu_ms)}</Table.Td>
                  <Table.Td className="number">{bytes(one.memory_bytes)}</Table.Td>
                  <Table.Td className="number">{one.node}</Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
    </Stack>
  );
}
