/** What a new admin is told. */

const LETTERS = 'abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789';
const LENGTH = 20;

/** Of letters and digits that cannot be taken for each other. */
export function newPassword(): string {
  let password = '';
  while (password.length < LENGTH) {
    for (const byte of crypto.getRandomValues(new Uint8Array(LENGTH))) {
      // Others would make the first letters more frequent.
      if (byte < 256 - (256 % LETTERS.length)) password += LETTERS[byte % LETTERS.length];
    }
  }
  return password.slice(0, LENGTH);
}

export const invitation = (address: string, email: string, password: string): string =>
  [
    `Dashboard: ${address}`,
    'Select “Admin account” to sign in.',
    `Email: ${email}`,
    `Password: ${password}`,
  ].join('\n');
