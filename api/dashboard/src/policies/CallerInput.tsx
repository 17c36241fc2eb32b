import { Autocomplete } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { parse } from '../api/json';
import { users } from '../users/users';

const PAUSE_MS = 250;

/** Chooses whose rights count: nobody's, those of a user, or those that claims describe. */
export function CallerInput(props: { value: string; onChange: (to: string) => void }) {
  const { value, onChange } = props;
  const [search] = useDebouncedValue(value.trim(), PAUSE_MS);
  const known = useQuery(users(search.startsWith('{') ? '' : search, 1)).data?.users ?? [];
  const addresses = known.map(({ email }) => email).filter(Boolean);
  return (
    <Autocomplete
      size="xs"
      w={240}
      label="User"
      placeholder="anonymous, or an email or ID"
      // An address that is complete needs no list, which would cover what follows.
      data={[...new Set(addresses)].filter((address) => address !== value)}
      value={value}
      onChange={onChange}
    />
  );
}

/** The caller as the API takes it. */
export function callerOf(text: string) {
  const who = text.trim();
  return who.startsWith('{') ? parse(who) : who || 'anon';
}
