import { ActionIcon, Button, Group, Stack, TextInput } from '@mantine/core';
import { useDebouncedCallback } from '@mantine/hooks';
import { IconAdjustmentsHorizontal, IconX } from '@tabler/icons-react';
import { useEffect, useRef, useState } from 'react';
import { FilterBuilder, NEW_RULE } from './FilterBuilder';
import type { FieldInfo } from './fieldInfo';
import { fromFilter, readFilter, text as textOf, toFilter } from './filter';
import { SEARCH_LETTERS_MAX } from './search';

const PAUSE_MS = 400;

export interface FilterChange {
  filter?: string | undefined;
  text?: string | undefined;
}

/** What is wrong with what was typed: a plain text is searched, and JSON is a filter. */
function mistakeIn(draft: string): string | undefined {
  if (draft.trimStart().startsWith('{')) {
    const read = readFilter(draft);
    return typeof read === 'string' ? read : undefined;
  }
  return draft.length > SEARCH_LETTERS_MAX
    ? `Search text is limited to ${SEARCH_LETTERS_MAX} characters`
    : undefined;
}

/** A text to search for, or a filter: as JSON, and as conditions that show the same. */
export function FilterBar(props: {
  filter: string;
  text: string;
  fields: FieldInfo[];
  /** `typing`: the next letters of a text, for which the history of the browser needs no step. */
  onChange: (change: FilterChange, typing?: boolean) => void;
}) {
  const { filter, text, onChange } = props;
  const value = text || filter;
  const [draft, setDraft] = useState(value);
  const [open, setOpen] = useState(false);
  const [group, setGroup] = useState(() => groupOf(filter));
  /** What was sent last: what is typed since then is newer than what comes back. */
  const sent = useRef<string>(undefined);
  const mistake = mistakeIn(draft);
  const conditions = group.items.filter((item) => item.kind !== 'rule' || item.path !== '').length;

  function apply(typed: string, typing = false) {
    const trimmed = typed.trim();
    if (mistakeIn(trimmed) || trimmed === value) return;
    if (trimmed.startsWith('{')) {
      const read = readFilter(trimmed);
      if (typeof read === 'string') return;
      sent.current = textOf(read);
      onChange({ filter: sent.current || undefined, text: undefined });
      setGroup(fromFilter(read));
      return;
    }
    sent.current = trimmed;
    // Conditions stay beside a text. A filter that was in sight as JSON is replaced by what was typed.
    onChange(
      { text: trimmed || undefined, ...(text ? {} : { filter: undefined }) },
      typing && !!text,
    );
  }
  const applySoon = useDebouncedCallback((typed: string) => apply(typed, true), PAUSE_MS);
  const changeSoon = useDebouncedCallback(onChange, PAUSE_MS);

  // The view changed elsewhere: a link, the history of the browser, a menu of the table.
  useEffect(() => {
    if (sent.current !== value) setDraft(value);
    sent.current = undefined;
  }, [value]);
  useEffect(() => {
    setGroup((before) => {
      const now = toFilter(before);
      return now && textOf(now) === filter ? before : groupOf(filter);
    });
  }, [filter]);

  return (
    <Stack gap={6}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          apply(draft);
        }}
      >
        <Group gap="xs" wrap="nowrap" align="flex-start">
          <TextInput
            flex={1}
            size="xs"
            aria-label="Filter"
            placeholder="Search all text fields"
            styles={
              draft.trimStart().startsWith('{')
                ? { input: { fontFamily: 'var(--mantine-font-family-monospace)' } }
                : {}
            }
            value={draft}
            onChange={({ currentTarget: { value: typed } }) => {
              setDraft(typed);
              if (!typed.trimStart().startsWith('{')) applySoon(typed);
            }}
            onBlur={() => apply(draft)}
            error={mistake}
            rightSection={
              draft && (
                <ActionIcon
                  size="sm"
                  variant="subtle"
                  color="gray"
                  aria-label="Clear filter"
                  onClick={() => {
                    applySoon.cancel();
                    changeSoon.cancel();
                    setDraft('');
                    setGroup(groupOf(''));
                    onChange({ filter: undefined, text: undefined });
                  }}
                >
                  <IconX size={14} />
                </ActionIcon>
              )
            }
          />
          <Button
            size="xs"
            variant={open || conditions > 0 ? 'light' : 'default'}
            leftSection={<IconAdjustmentsHorizontal size={14} />}
            aria-expanded={open}
            onClick={() => {
              if (!open && group.items.length === 0) setGroup({ kind: 'and', items: [NEW_RULE] });
              setOpen(!open);
            }}
          >
            Filter{conditions > 0 && ` (${conditions})`}
          </Button>
        </Group>
      </form>
      {open && (
        <FilterBuilder
          group={group}
          fields={props.fields}
          onChange={(changed) => {
            setGroup(changed);
            const made = changed.items.length === 0 ? {} : toFilter(changed);
            if (made) changeSoon({ filter: textOf(made) || undefined }, filter !== '');
          }}
        />
      )}
    </Stack>
  );
}

function groupOf(filter: string) {
  const read = readFilter(filter);
  return fromFilter(typeof read === 'string' ? {} : read);
}
