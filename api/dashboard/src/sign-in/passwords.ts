/** What passwords must be like: as settings have it, and in words. */
import { queryOptions } from '@tanstack/react-query';
import type { JsonObject } from '../api/json';
import { read, type Schemas } from '../api/request';

export type PasswordPolicy = Schemas['PasswordPolicy'];

/** What a password may need a character of, with the name of each group in a sentence. */
export const GROUPS: { name: string; label: string; characters: string }[] = [
  {
    name: 'a lowercase letter',
    label: 'Lowercase letter',
    characters: 'abcdefghijklmnopqrstuvwxyz',
  },
  {
    name: 'an uppercase letter',
    label: 'Uppercase letter',
    characters: 'ABCDEFGHIJKLMNOPQRSTUVWXYZ',
  },
  { name: 'a digit', label: 'Digit', characters: '0123456789' },
  { name: 'a symbol', label: 'Symbol', characters: '!@#$%^&*()_+-=[]{};\'\\:"|<>?,./`~' },
];

/** Stands for the list of common passwords that AeroDB brings. */
const BUILT_IN = '*';

/** The rules in a sentence, for those who choose a password. */
export function inWords(policy: Pick<PasswordPolicy, 'min_length' | 'required_characters'>) {
  const needs = policy.required_characters.map(
    (group) => GROUPS.find(({ characters }) => characters === group)?.name ?? `one of ${group}`,
  );
  const rest = needs.length > 0 ? `, including ${needs.join(', ')}` : '';
  return `At least ${policy.min_length} characters${rest}.`;
}

/** What is refused beside the built-in list, and whether that counts. */
export function refusals(refused: string[] | null | undefined) {
  const isCommon = (one: string) => one === BUILT_IN;
  return {
    refusesCommon: refused == null || refused.some(isCommon),
    own: (refused ?? []).filter((one) => !isCommon(one)),
  };
}

/** The setting for both; null is the built-in list alone. */
export const refusedSetting = (refusesCommon: boolean, own: string[]): string[] | null =>
  refusesCommon ? (own.length > 0 ? [BUILT_IN, ...own] : null) : own;

/** What changes the rules: nodes that know no own refused passwords are not asked for any. */
export const passwordChange = (from: PasswordPolicy, to: PasswordPolicy): JsonObject => ({
  min_length: to.min_length,
  required_characters: to.required_characters,
  ...(JSON.stringify(from.refused ?? null) === JSON.stringify(to.refused ?? null)
    ? {}
    : { refused: to.refused }),
});

/** What everybody may know of sign-in, before it. */
export const publicSettings = queryOptions({
  queryKey: ['sign-in settings', 'public'],
  queryFn: ({ signal }) => read<{ password: PasswordPolicy }>('/auth/v1/settings', signal),
  staleTime: 60_000,
});
