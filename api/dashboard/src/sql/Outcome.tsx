import { Alert, Anchor, Button, Group, Stack, Text } from '@mantine/core';
import { IconAlertTriangle, IconCheck } from '@tabler/icons-react';
import { memo, useState } from 'react';
import { ApiError } from '../api/request';
import { Failure } from '../ui/Failure';
import { count, plural } from '../ui/format';
import { Notices } from './Notices';
import { ResultTable } from './ResultTable';
import type { ErrorMark } from './ScriptInput';
import { isWriteRefusal, type ScriptResults } from './sql';
import { describeOffset, locateToken } from './text';
import type { RunOutcome } from './useScriptRun';

/** Results that are rendered at a time. A script can have thousands of statements. */
const PAGE_RESULTS = 30;
const WRITING_COMMANDS = ['INSERT', 'UPDATE', 'DELETE'];
/** The SQLSTATE of a transaction whose outcome is unknown. */
const COMPLETION_UNKNOWN = '40003';

/** Where the error of a run is in the editor's text. */
export function markError(outcome: RunOutcome | undefined): ErrorMark | undefined {
  if (!outcome || !('error' in outcome) || !(outcome.error instanceof ApiError)) return undefined;
  const { line, column, message = '' } = outcome.error.sql ?? {};
  if (!line) return undefined;
  const { text, from: start, sql } = outcome.script;
  const { from, to } = locateToken(sql, line, column ?? 1);
  return { text, from: Math.max(start + from, 0), to: Math.max(start + to, 0), message };
}

/** The notices of a script, and the result of each statement. */
export const ScriptOutput = memo(function ScriptOutput({ response }: { response: ScriptResults }) {
  const { results, notices } = response;
  const [shown, setShown] = useState(PAGE_RESULTS);
  return (
    <Stack gap="xs">
      <Notices notices={notices} />
      {results.slice(0, shown).map((result, index) => {
        const { command, columns, row_count } = result;
        const title = results.length > 1 ? `${index + 1}. ${command}` : command;
        if (columns.length > 0) return <ResultTable key={title} title={title} result={result} />;
        return (
          <Group key={title} className="card" px="sm" py={6} gap="xs" justify="space-between">
            <Text size="sm">
              <b>{title}</b>{' '}
              {WRITING_COMMANDS.includes(command) && (
                <span className="quiet">{plural(row_count, 'row')}</span>
              )}
            </Text>
            <IconCheck size={16} color="var(--mantine-color-green-7)" aria-label="Succeeded" />
          </Group>
        );
      })}
      {results.length > shown && (
        <Button size="xs" variant="default" onClick={() => setShown(shown + PAGE_RESULTS)}>
          Show more results ({count(results.length - shown)} remaining)
        </Button>
      )}
    </Stack>
  );
});

/** Why a script failed, and what it committed before. */
export function ScriptError(props: {
  error: unknown;
  mayHaveWritten: boolean;
  isLocked: boolean;
  isAsUser: boolean;
  mark: ErrorMark | undefined;
  /** Absent once the text has changed. */
  onLocate: (() => void) | undefined;
}) {
  const { error, mayHaveWritten, mark, onLocate } = props;
  const known = error instanceof ApiError ? error : undefined;
  const failure = known?.sql;
  const isUnknown =
    mayHaveWritten &&
    (failure
      ? failure.sqlstate === COMPLETION_UNKNOWN
      : !known || known.status === 0 || known.status >= 500);
  const uncertainty = isUnknown && (
    <Text size="sm" fw={600}>
      The changes may have been committed. Check the data before you run the script again.
    </Text>
  );
  if (!failure)
    return (
      <>
        <Failure error={error} />
        {uncertainty}
      </>
    );
  const committed = failure.committed_statements ?? 0;
  const position = mark && describeOffset(mark.text, mark.from);
  return (
    <Alert
      color="red"
      icon={<IconAlertTriangle size={18} />}
      title={`Error ${failure.sqlstate}`}
      style={{ overflowWrap: 'anywhere' }}
    >
      <Stack gap={4}>
        <Text size="sm">{failure.message}</Text>
        {failure.detail && <Text size="sm">Detail: {failure.detail}</Text>}
        {failure.hint && <Text size="sm">Hint: {failure.hint}</Text>}
        {props.isAsUser && isWriteRefusal(error) && (
          <Text size="sm">A script that runs as a user cannot write.</Text>
        )}
        {props.isLocked && !props.isAsUser && isWriteRefusal(error) && (
          <Text size="sm">Read-only mode is on. Select the lock in the header to turn it off.</Text>
        )}
        {committed > 0 && (
          <Text size="sm" fw={600}>
            {committed === 1
              ? 'The first statement was committed.'
              : `The first ${count(committed)} statements were committed.`}
          </Text>
        )}
        {uncertainty}
        {position && (
          <Text size="sm">
            {failure.statement ? `In statement ${failure.statement}, at ` : 'At '}
            {onLocate ? (
              <Anchor
                component="button"
                size="sm"
                c="inherit"
                underline="always"
                onClick={onLocate}
              >
                {position}
              </Anchor>
            ) : (
              position
            )}
          </Text>
        )}
      </Stack>
    </Alert>
  );
}
