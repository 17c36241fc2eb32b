/** Passkeys and security keys: what the browser asks of an authenticator (WebAuthn). */
import { queryOptions } from '@tanstack/react-query';
import type { Json } from './json';
import { exchange, read, step } from './request';
import { currentKey, replaceSession, type Session } from './session';

export interface Passkey {
  id: string;
  friendly_name?: string;
  created_at: string;
  last_used_at?: string;
}

interface Begun<Options> {
  challenge_id: string;
  options: Options;
}

type KeyChallenge =
  | { type: 'create'; credential_options: { publicKey: PublicKeyCredentialCreationOptionsJSON } }
  | { type: 'request'; credential_options: { publicKey: PublicKeyCredentialRequestOptionsJSON } };

const PASSKEYS = '/auth/v1/passkeys';
const FACTORS = '/auth/v1/factors';

/** Whether this page can use authenticators. A page at an address in numbers cannot. */
export const hasAuthenticators = (): boolean =>
  typeof PublicKeyCredential !== 'undefined' &&
  'parseCreationOptionsFromJSON' in PublicKeyCredential &&
  !/^[\d.]+$|^\[/.test(location.hostname);

function answer(credential: Credential | null): Json {
  if (credential instanceof PublicKeyCredential) return credential.toJSON() as unknown as Json;
  throw new Error('The browser did not return a passkey.');
}

async function create(options: PublicKeyCredentialCreationOptionsJSON): Promise<Json> {
  const publicKey = PublicKeyCredential.parseCreationOptionsFromJSON(options);
  return answer(await navigator.credentials.create({ publicKey }));
}

async function get(options: PublicKeyCredentialRequestOptionsJSON): Promise<Json> {
  const publicKey = PublicKeyCredential.parseRequestOptionsFromJSON(options);
  return answer(await navigator.credentials.get({ publicKey }));
}

export async function signInWithPasskey<T extends Session>(): Promise<T> {
  const path = `${PASSKEYS}/authentication`;
  const begun = await exchange<Begun<PublicKeyCredentialRequestOptionsJSON>>(
    'POST',
    `${path}/options`,
    {},
  );
  const credential = await get(begun.options);
  return exchange<T>('POST', `${path}/verify`, { challenge_id: begun.challenge_id, credential });
}

/** Those of the signed-in admin. */
export const passkeys = queryOptions({
  queryKey: ['passkeys'],
  queryFn: ({ signal }) => read<Passkey[]>(PASSKEYS, signal),
});

export async function addPasskey(): Promise<Passkey> {
  const path = `${PASSKEYS}/registration`;
  const begun = await exchange<Begun<PublicKeyCredentialCreationOptionsJSON>>(
    'POST',
    `${path}/options`,
    {},
  );
  const credential = await create(begun.options);
  return exchange<Passkey>('POST', `${path}/verify`, {
    challenge_id: begun.challenge_id,
    credential,
  });
}

export const removePasskey = (id: string) => exchange('DELETE', `${PASSKEYS}/${step(id)}`);

/** Adds a security key, or the like, as a second factor. */
export async function addKey(friendly_name: string): Promise<void> {
  const factor = { factor_type: 'webauthn', friendly_name };
  const { id } = await exchange<{ id: string }>('POST', FACTORS, factor);
  await showKey(id);
}

/** Shows such a factor. The session goes on with new tokens. */
export async function showKey(factor: string): Promise<void> {
  const path = `${FACTORS}/${step(factor)}`;
  const { id, webauthn } = await exchange<{ id: string; webauthn: KeyChallenge }>(
    'POST',
    `${path}/challenge`,
    {},
  );
  const credential_response =
    webauthn.type === 'create'
      ? await create(webauthn.credential_options.publicKey)
      : await get(webauthn.credential_options.publicKey);
  // Other requests that are refused meanwhile wait for this one, which must not wait for itself.
  const headers = { Authorization: `Bearer ${await currentKey()}` };
  await replaceSession(() =>
    exchange<Session>(
      'POST',
      `${path}/verify`,
      { challenge_id: id, webauthn: { credential_response } },
      headers,
    ),
  );
}
