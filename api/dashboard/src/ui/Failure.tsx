import { Alert, Text } from '@mantine/core';
import { IconAlertTriangle } from '@tabler/icons-react';
import { ApiError } from '../api/request';
import { SqlEditorLink } from './SqlEditorLink';

/** An error of the API: what happened, where, and the id under which the node's log has it. */
export function Failure({ error, title }: { error: unknown; title?: string }) {
  if (!error) return null;
  const known = error instanceof ApiError ? error : undefined;
  // The detail of a single mistake says it already.
  const mistakes = known?.mistakes.filter(({ message }) => !known.detail.includes(message)) ?? [];
  const explanations = [known?.sql?.detail, known?.sql?.hint].filter(
    (text) => text && !known?.detail.includes(text),
  );
  return (
    <Alert
      color="red"
      icon={<IconAlertTriangle size={18} />}
      title={title ?? known?.title ?? 'Something went wrong'}
      role="alert"
    >
      <Text size="sm">{error instanceof Error ? error.message : String(error)}</Text>
      {explanations.map((text) => (
        <Text size="sm" key={text}>
          {text}
        </Text>
      ))}
      {mistakes.map((mistake) => (
        <Text size="sm" key={`${mistake.path} ${mistake.message}`}>
          <code>{mistake.path || '/'}</code> {mistake.message}
        </Text>
      ))}
      <SqlEditorLink error={error} />
      {known?.requestId && (
        <Text size="xs" c="dimmed" mt={4}>
          {known.code} · request {known.requestId}
        </Text>
      )}
    </Alert>
  );
}
