import { type ComponentProps, lazy, Suspense } from 'react';

const Step = lazy(async () => ({ default: (await import('./FactorStep')).FactorStep }));

/** The MFA step of signing in, loaded on first use. */
export function FactorStep(props: ComponentProps<typeof Step>) {
  return (
    <Suspense>
      <Step {...props} />
    </Suspense>
  );
}
