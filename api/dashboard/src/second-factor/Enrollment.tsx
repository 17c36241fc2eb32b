import { Anchor, Group, Loader, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { addFactor } from '../api/account';
import { addKey, hasAuthenticators } from '../api/passkeys';
import { Code } from '../ui/Code';
import { Failure } from '../ui/Failure';
import { CodeForm } from './CodeForm';
import { KeyForm } from './KeyForm';

/** A new factor: its secret goes into an app, whose first code proves it; or a security key. */
export function Enrollment(props: { name: string; onAdded?: () => void; children?: ReactNode }) {
  const { name, onAdded, children } = props;
  const takesKeys = hasAuthenticators();
  const [isKey, setKey] = useState(false);
  const { data, error } = useQuery({
    queryKey: ['new factor', name],
    queryFn: () => addFactor(name),
    // Each request makes another secret, and the app has the one that was shown.
    staleTime: Number.POSITIVE_INFINITY,
    gcTime: 0,
  });
  if (isKey)
    return (
      <KeyForm work={() => addKey(name)} {...(onAdded ? { onShown: onAdded } : {})}>
        {children}
      </KeyForm>
    );
  if (error)
    return (
      <Stack>
        <Failure error={error} title="Could not add a factor" />
        <Group>{children}</Group>
      </Stack>
    );
  if (!data) return <Loader size="sm" role="status" aria-label="Loading" />;
  return (
    <Stack>
      <Text size="sm">
        Scan this QR code with an authenticator app, or enter the secret manually. Then enter the
        code from the app.
      </Text>
      <img
        src={`data:image/svg+xml,${encodeURIComponent(data.totp.qr_code)}`}
        alt="QR code for the secret below"
        width={200}
        height={200}
        style={{ alignSelf: 'center' }}
      />
      <Code text={data.totp.secret} label="Secret" />
      <CodeForm factor={data.id} submit="Confirm" {...(onAdded ? { onShown: onAdded } : {})}>
        {children}
      </CodeForm>
      {takesKeys && (
        <Anchor component="button" type="button" size="sm" onClick={() => setKey(true)}>
          Use a security key instead
        </Anchor>
      )}
    </Stack>
  );
}
