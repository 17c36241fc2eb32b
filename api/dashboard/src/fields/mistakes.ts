/** Why a document was refused, in terms of its fields. */
import { ApiError, type Schemas } from '../api/request';
import { escaped } from '../documents/diff';

/** What formats stand for. */
const FORMATS: Record<string, string> = {
  date: 'must be a date, such as 2026-03-01',
  'date-time': 'must be a timestamp, such as 2026-03-01T12:00:00Z',
  email: 'must be an email address',
  uri: 'must be a URL, such as https://example.com',
};
const TYPES: Record<string, string> = {
  string: 'must be a string',
  number: 'must be a number',
  integer: 'must be an integer',
  boolean: 'must be true or false',
  array: 'must be a list',
  object: 'must be an object',
};

type Mistake = Schemas['Mistake'];

/** The place of a mistake as people write it, such as `address.city`. */
export function fieldAt(path: string): string {
  const steps = path.split('/').slice(1);
  return steps.map((step) => step.replaceAll('~1', '/').replaceAll('~0', '~')).join('.');
}

/** A mistake at the field that it is about, in words that need no JSON Schema. */
export function explained(mistake: Mistake): Mistake {
  const { path, message } = mistake;
  const code: string = mistake.code;
  const quoted = message.match(/"([^"]*)"[^"]*$/)?.[1] ?? '';
  const missing = message.match(/^"(.*)" is a required property$/)?.[1];
  if (code === 'required' && missing)
    return { ...mistake, path: `${path}/${escaped(missing)}`, message: 'is required' };
  const known = { format: FORMATS, type: TYPES }[code]?.[quoted];
  return known ? { ...mistake, message: known } : mistake;
}

/** What is wrong with each field, by the name of the outermost one. */
export function mistakesByField(error: unknown): Record<string, string> {
  if (!(error instanceof ApiError)) return {};
  const found = error.mistakes.map(explained).filter(({ path }) => path !== '');
  return Object.fromEntries(
    found.map(({ path, message }) => {
      const [, name = '', ...inner] = path.split('/');
      return [fieldAt(`/${name}`), `${fieldAt(['', ...inner].join('/'))} ${message}`.trim()];
    }),
  );
}

/** An error that names the fields which it is about. */
export function withFields(error: unknown): unknown {
  if (!(error instanceof ApiError) || error.code !== 'schema_violation') return error;
  if (error.mistakes.length === 0) return error;
  const mistakes = error.mistakes.map(explained);
  const told = mistakes.map(({ path, message }) => `${fieldAt(path)} ${message}`.trim());
  const { status, code, title, requestId } = error;
  return new ApiError(status, code, title, `${told.join('; ')}.`, requestId, mistakes);
}
