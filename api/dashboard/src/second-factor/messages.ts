/** What is said of factors and their codes. */
import type { Factor } from '../api/account';
import { ApiError } from '../api/request';

/** Why a code was refused, and what to do. Other errors stay as they are. */
export function codeError(error: unknown): unknown {
  if (!(error instanceof ApiError)) return error;
  switch (error.code) {
    case 'mfa_verification_failed':
      return new Error(
        'This code is invalid or was already used. Enter the current code from your app. If codes keep failing, check the clock on that device.',
      );
    case 'over_request_rate_limit':
      return new Error('Too many failed attempts. Wait a few minutes, then enter a new code.');
    default:
      return error;
  }
}

const NAME = 'Authenticator app';

export const factorName = (factor: Factor): string => factor.friendly_name || NAME;

/** A name for the next factor: the API refuses one that another factor has. */
export function freeName(factors: Factor[]): string {
  const taken = new Set(factors.map(factorName));
  let name = NAME;
  for (let number = 2; taken.has(name); number += 1) name = `${NAME} ${number}`;
  return name;
}
