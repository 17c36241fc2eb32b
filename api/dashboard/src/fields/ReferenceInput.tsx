import { CloseButton, Group, Input, Select, Stack, Text } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { PageLink } from '../ui/PageLink';
import { targetOf, USERS } from './definition';
import { type Entry, entries, entryTitle } from './entries';
import { frame, type InputProps } from './inputProps';
import { emptyValue } from './values';

/** Documents or users that the field refers to, picked by what they are called. */
export function ReferenceInput(props: InputProps) {
  const { field, value, readOnly, onChange } = props;
  const { label, description, withAsterisk, className, error, size } = frame(props);
  const target = targetOf(field) ?? '';
  const ids = [value ?? []].flat().map(String);

  function set(to: string[]) {
    if (!field.several) return onChange(to.at(-1) ?? emptyValue(field));
    onChange(to.length > 0 || field.required ? to : undefined);
  }

  return (
    <Input.Wrapper
      {...{ label, description, withAsterisk, className, error, size }}
      labelElement="div"
      role="group"
      aria-label={field.name}
    >
      <Stack gap={4}>
        {ids.map((id) => (
          <Group key={id} gap={4} wrap="nowrap" mih={30}>
            <EntryLink collection={target} id={id} />
            {!readOnly && (
              <CloseButton
                size="xs"
                aria-label={`Clear ${field.name}`}
                onClick={() => set(ids.filter((other) => other !== id))}
              />
            )}
          </Group>
        ))}
        {!readOnly && (field.several || ids.length === 0) && (
          <EntrySelect
            collection={target}
            label={field.name}
            taken={ids}
            onPick={(id) => set([...ids, id])}
          />
        )}
        {readOnly && ids.length === 0 && (
          <Text size="xs" c="dimmed" lh="30px">
            not set
          </Text>
        )}
      </Stack>
    </Input.Wrapper>
  );
}

/** A document or user by its title, with the way to it. */
export function EntryLink({ collection, id }: { collection: string; id: string }) {
  const { data, isPending } = useQuery(entryTitle(collection, id));
  const unnamed = collection === USERS ? `user …${id.slice(-8)}` : id;
  const title = data ?? (isPending ? '…' : unnamed);
  return collection === USERS ? (
    <PageLink to="/users" search={{ user: id }} size="sm" className="cut">
      <span title={title}>{title}</span>
    </PageLink>
  ) : (
    <PageLink
      to="/collections/$collection"
      params={{ collection }}
      search={{ doc: id }}
      size="sm"
      className="cut"
    >
      <span title={title}>{title}</span>
    </PageLink>
  );
}

/** Finds a document or user by its title. */
function EntrySelect(props: {
  collection: string;
  label: string;
  taken: string[];
  onPick: (id: string) => void;
}) {
  const { collection, label, taken, onPick } = props;
  const [search, setSearch] = useState('');
  const [wanted] = useDebouncedValue(search.trim(), 200);
  const [opened, setOpened] = useState(false);
  const { data = [], error } = useQuery({
    ...entries(collection, wanted),
    enabled: opened && collection !== '',
    placeholderData: keepPreviousData,
  });
  const what = collection === USERS ? 'user' : `document in ${collection}`;
  return (
    <Select
      size="xs"
      aria-label={label}
      placeholder={`Choose a ${what}`}
      data={labelled(data.filter(({ id }) => !taken.includes(id)))}
      value={null}
      onChange={(id) => id && onPick(id)}
      searchable
      searchValue={search}
      onSearchChange={setSearch}
      onDropdownOpen={() => setOpened(true)}
      // The server has searched.
      filter={({ options }) => options}
      nothingFoundMessage={
        error ? error.message : wanted ? `No matching ${what}` : `No ${what} found`
      }
    />
  );
}

/** Entries of the same title are told apart by the end of their ids. */
function labelled(entries: Entry[]): { value: string; label: string }[] {
  const count = (title: string) => entries.filter((entry) => entry.title === title).length;
  return entries.map(({ id, title }) => ({
    value: id,
    label: count(title) > 1 ? `${title} (…${id.slice(-6)})` : title,
  }));
}
