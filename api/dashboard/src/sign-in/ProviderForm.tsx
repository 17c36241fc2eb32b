import { Autocomplete, PasswordInput, Textarea, TextInput } from '@mantine/core';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import { changeSettings, type Settings } from './settings';

/** The providers whose endpoints the server knows. */
const BUILT_IN = [
  'apple',
  'azure',
  'bitbucket',
  'discord',
  'facebook',
  'github',
  'gitlab',
  'google',
  'kakao',
  'linkedin_oidc',
  'slack_oidc',
  'spotify',
  'twitch',
  'x',
];

/** Adds a provider, or edits the one called `name`. */
export function ProviderForm(props: {
  name: string;
  settings: Settings;
  onClose: () => void;
  onSaved: () => Promise<void>;
}) {
  const known = props.settings.providers[props.name];
  const [typedName, setTypedName] = useState(props.name);
  const [issuer, setIssuer] = useState(known?.issuer ?? '');
  const [clientId, setClientId] = useState(known?.client_id ?? '');
  const [teamId, setTeamId] = useState(known?.team_id ?? '');
  const [keyId, setKeyId] = useState(known?.key_id ?? '');
  const [secret, setSecret] = useState('');
  const name = typedName.trim();
  const isBuiltIn = BUILT_IN.includes(name);
  const isApple = name === 'apple';
  const secretHint = known ? 'Leave empty to keep the current value' : undefined;

  async function submit() {
    const provider: JsonObject = { client_id: clientId.trim(), issuer: issuer.trim() };
    if (isApple) Object.assign(provider, { team_id: teamId.trim(), key_id: keyId.trim() });
    if (secret) provider.client_secret = secret;
    await changeSettings({ providers: { [name]: provider } });
    done(`Users can now sign in with ${name}`);
    await props.onSaved();
  }

  return (
    <FormModal
      opened
      onClose={props.onClose}
      title={props.name || 'New provider'}
      submit="Save"
      failed="Could not save"
      onSubmit={submit}
    >
      <Autocomplete
        label="Name"
        description="Used in your app as signInWithOAuth({ provider: NAME })"
        data={BUILT_IN}
        value={typedName}
        onChange={setTypedName}
        disabled={props.name !== ''}
        required
        data-autofocus
      />
      <TextInput
        label="Issuer"
        description={isBuiltIn ? 'Built-in providers do not need an issuer' : undefined}
        placeholder={isBuiltIn ? '' : 'https://login.company.example'}
        value={issuer}
        onChange={(event) => setIssuer(event.currentTarget.value)}
        required={!isBuiltIn}
      />
      <TextInput
        label="Client ID"
        value={clientId}
        onChange={(event) => setClientId(event.currentTarget.value)}
        required
      />
      {isApple ? (
        <>
          <TextInput
            label="Team ID"
            value={teamId}
            onChange={(event) => setTeamId(event.currentTarget.value)}
          />
          <TextInput
            label="Key ID"
            value={keyId}
            onChange={(event) => setKeyId(event.currentTarget.value)}
          />
          {/* A password field would drop the key's line breaks. */}
          <Textarea
            label="Private key"
            description={secretHint ?? 'The contents of the .p8 file'}
            value={secret}
            onChange={(event) => setSecret(event.currentTarget.value)}
            autoComplete="off"
            spellCheck={false}
          />
        </>
      ) : (
        <PasswordInput
          label="Client secret"
          description={secretHint}
          value={secret}
          onChange={(event) => setSecret(event.currentTarget.value)}
          autoComplete="off"
        />
      )}
    </FormModal>
  );
}
