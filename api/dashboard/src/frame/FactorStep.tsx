import { Button, Loader, Select, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import { account, type Factor, verified } from '../api/account';
import { showKey } from '../api/passkeys';
import { CodeForm } from '../second-factor/CodeForm';
import { Enrollment } from '../second-factor/Enrollment';
import { KeyForm } from '../second-factor/KeyForm';
import { factorName, freeName } from '../second-factor/messages';
import { Failure } from '../ui/Failure';
import { askAndSignOut } from './leave';
import { SignInCard } from './SignInCard';

/** Between the password and the pages: shows a second factor, or adds the first one. */
export function FactorStep({ over = false }: { over?: boolean }) {
  const { data, error } = useQuery(account);
  const factors = verified(data?.factors);
  const back = (
    <Button variant="default" onClick={askAndSignOut}>
      Use another account
    </Button>
  );
  return (
    <SignInCard over={over}>
      {error && !data && (
        <>
          <Failure error={error} />
          {back}
        </>
      )}
      {!data && !error && <Loader size="sm" role="status" aria-label="Loading" />}
      {factors.length > 0 && <Known factors={factors}>{back}</Known>}
      {data && factors.length === 0 && (
        <>
          <Text size="sm">
            This cluster requires multi-factor authentication (MFA) for admins. Add a factor to
            continue.
          </Text>
          <Enrollment name={freeName([])}>{back}</Enrollment>
        </>
      )}
    </SignInCard>
  );
}

function Known({ factors, children }: { factors: Factor[]; children: ReactNode }) {
  const [chosen, setChosen] = useState(factors[0]?.id ?? '');
  const isKey = factors.find(({ id }) => id === chosen)?.factor_type === 'webauthn';
  return (
    <>
      {factors.length > 1 && (
        <Select
          label="Multi-factor authentication"
          data={factors.map((factor) => ({ value: factor.id, label: factorName(factor) }))}
          value={chosen}
          onChange={(to) => setChosen(to ?? chosen)}
          allowDeselect={false}
        />
      )}
      {isKey ? (
        <KeyForm key={chosen} work={() => showKey(chosen)}>
          {children}
        </KeyForm>
      ) : (
        <CodeForm key={chosen} factor={chosen} submit="Sign in">
          {children}
        </CodeForm>
      )}
    </>
  );
}
