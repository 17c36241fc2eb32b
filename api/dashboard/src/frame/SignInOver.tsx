import { Modal } from '@mantine/core';
import { FactorStep } from './LazyFactorStep';
import { SignIn } from './SignIn';

/** The sign-in over a page whose session has ended: the page and what was typed stay. */
export function SignInOver({ step }: { step: 'ended' | 'factor' }) {
  return (
    <Modal
      opened
      onClose={() => undefined}
      withCloseButton={false}
      closeOnClickOutside={false}
      closeOnEscape={false}
      size="auto"
      padding={0}
      centered
      aria-label="Sign in again"
    >
      {step === 'factor' ? <FactorStep over /> : <SignIn over reason={null} />}
    </Modal>
  );
}
