import { PasswordInput, Textarea, TextInput } from '@mantine/core';

interface Field {
  name: string;
  label: string;
  description?: string;
  placeholder?: string;
  kind?: 'secret' | 'file';
  optional?: true;
}

const PREFIX: Field = {
  name: 'prefix',
  label: 'Prefix',
  description: 'Key prefix for all objects that AeroDB stores',
  optional: true,
};

/** The kinds of services, with what each needs. */
export const KINDS: { [type: string]: { label: string; fields: Field[] } } = {
  s3: {
    label: 'Amazon S3 or S3-compatible',
    fields: [
      { name: 'bucket', label: 'Remote bucket' },
      { name: 'region', label: 'Region', placeholder: 'us-east-1', optional: true },
      {
        name: 'endpoint',
        label: 'Endpoint',
        description: 'URL of an S3-compatible service. Leave empty for Amazon S3.',
        placeholder: 'https://minio.example:9000',
        optional: true,
      },
      { name: 'access_key_id', label: 'Access key ID' },
      { name: 'secret_access_key', label: 'Secret access key', kind: 'secret' },
      PREFIX,
    ],
  },
  gcs: {
    label: 'Google Cloud Storage',
    fields: [
      { name: 'bucket', label: 'Remote bucket' },
      {
        name: 'service_account_key',
        label: 'Service account key',
        description: 'Contents of the JSON key file',
        kind: 'file',
      },
      PREFIX,
    ],
  },
  azure: {
    label: 'Azure Blob Storage',
    fields: [
      { name: 'account', label: 'Storage account' },
      { name: 'container', label: 'Container' },
      { name: 'access_key', label: 'Access key', kind: 'secret' },
      {
        name: 'endpoint',
        label: 'Endpoint',
        placeholder: 'https://ACCOUNT.blob.core.windows.net',
        optional: true,
      },
      PREFIX,
    ],
  },
};

/** What was typed, by the name of the field. */
export type StoreValues = { [field: string]: string };

/** The settings of an object store, as the API takes them. */
export function storeSettings(type: string, values: StoreValues): { [field: string]: string } {
  const fields = KINDS[type]?.fields ?? [];
  const given = fields.map(({ name }) => [name, (values[name] ?? '').trim()] as const);
  return { type, ...Object.fromEntries(given.filter(([, value]) => value !== '')) };
}

/** The fields of an object store of this kind. */
export function StoreFields(props: {
  type: string;
  values: StoreValues;
  onChange: (values: StoreValues) => void;
}) {
  const { type, values, onChange } = props;
  return KINDS[type]?.fields.map(({ name, kind, optional, ...shown }) => {
    const input = {
      ...shown,
      value: values[name] ?? '',
      onChange: (event: { currentTarget: { value: string } }) =>
        onChange({ ...values, [name]: event.currentTarget.value }),
      required: !optional,
    };
    if (kind === 'file') return <Textarea key={name} {...input} autosize minRows={3} maxRows={8} />;
    if (kind === 'secret')
      return <PasswordInput key={name} {...input} autoComplete="new-password" />;
    return <TextInput key={name} {...input} />;
  });
}
