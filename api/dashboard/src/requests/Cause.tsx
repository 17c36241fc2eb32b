import { Text } from '@mantine/core';
import { errorCode, fieldText, type LogRecord } from '../telemetry/records';

/** The error code and message of a failed request, on one line. */
export function Cause({ record }: { record: LogRecord }) {
  const text = [errorCode(record), fieldText(record, 'message')].filter(Boolean).join(': ');
  if (!text) return null;
  return (
    <Text size="xs" c="dimmed" style={{ overflowWrap: 'anywhere' }}>
      {text}
    </Text>
  );
}
