/** Short messages about what was done, with a way back where there is one. */
import { Button, Group, Text } from '@mantine/core';
import { type NotificationData, notifications } from '@mantine/notifications';
import { ApiError } from '../api/request';
import { SqlEditorLink } from './SqlEditorLink';

/** Notices that are shown at once: the oldest make room. */
const SHOWN_MAX = 3;

let count = 0;
let shown: string[] = [];

function show(notice: Omit<NotificationData, 'id'>): string {
  count += 1;
  const id = `notice-${count}`;
  while (shown.length >= SHOWN_MAX) {
    const [oldest = ''] = shown;
    shown = shown.slice(1);
    notifications.hide(oldest);
  }
  shown.push(id);
  notifications.show({
    ...notice,
    id,
    onClose: () => {
      shown = shown.filter((other) => other !== id);
    },
  });
  return id;
}

/** A text of any length: its beginning, and all of it under the pointer. */
function Message({ text }: { text: string }) {
  return (
    <Text size="sm" lineClamp={4} title={text} style={{ overflowWrap: 'anywhere' }}>
      {text}
    </Text>
  );
}

interface UndoableChange {
  /** The notification that announced it. */
  id: string;
  message: string;
  undo: () => Promise<unknown>;
}

/** Changes that Ctrl+Z can undo. */
const UNDO_HISTORY_MAX = 100;

let history: UndoableChange[] = [];
/** Undos run in order, because each can depend on the previous one. */
let undoing: Promise<void> = Promise.resolve();

function undoChange({ id, message, undo }: UndoableChange): void {
  history = history.filter((change) => change.id !== id);
  notifications.hide(id);
  undoing = undoing.then(undo).then(
    () => done(`Undone: ${message}`),
    (error: unknown) => failed(error, 'Undo failed'),
  );
}

export function undoLatest(): void {
  const latest = history.at(-1);
  if (latest) undoChange(latest);
}

export function clearUndoHistory(): void {
  history = [];
}

export function done(message: string, undo?: () => Promise<unknown>): void {
  const id = show({
    autoClose: undo ? 12_000 : 4_000,
    message: (
      <Group justify="space-between" wrap="nowrap">
        <Message text={message} />
        {undo && (
          <Button
            size="compact-sm"
            variant="light"
            style={{ flexShrink: 0 }}
            onClick={() => undoChange({ id, message, undo })}
          >
            Undo
          </Button>
        )}
      </Group>
    ),
  });
  if (undo) history = [...history, { id, message, undo }].slice(-UNDO_HISTORY_MAX);
}

export function warn(message: string): void {
  show({ color: 'orange', autoClose: 15_000, message: <Message text={message} /> });
}

export function failed(error: unknown, title?: string): void {
  const request =
    error instanceof ApiError && error.requestId ? ` (request ${error.requestId})` : '';
  show({
    color: 'red',
    autoClose: 15_000,
    title: title ?? (error instanceof ApiError ? error.title : 'Something went wrong'),
    message: (
      <>
        <Message text={`${error instanceof Error ? error.message : String(error)}${request}`} />
        <SqlEditorLink error={error} />
      </>
    ),
  });
}
