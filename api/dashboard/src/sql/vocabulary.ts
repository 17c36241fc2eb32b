/** The words of the SQL subset that AeroDB supports, for highlighting and completion. */

const split = (words: string) => words.trim().split(/\s+/);

/** Keywords that must be quoted to be used as a name. */
export const RESERVED_WORDS = split(`
  all analyze and any array as asc authorization between both case cast check collate column
  constraint create cross current_date current_time current_timestamp current_user default desc
  distinct do else end except false fetch for foreign from full grant group having ilike in inner
  intersect into is join lateral leading left like limit natural not null offset on only or order
  outer primary references returning right select session_user similar some table then to trailing
  true union unique user using when where window with
  analyse asymmetric binary collation concurrently current_catalog current_role current_schema
  deferrable exclude freeze initially isnull localtime localtimestamp notnull overlaps placing
  symmetric system_user tablesample variadic verbose exists interval trim
`);

export const KEYWORDS = [
  ...RESERVED_WORDS,
  ...split(`
    add after alter always assert before begin by cascade commit conflict continue declare definer
    delete diagnostics disable domain drop each elsif enable enum exception execute exit
    extension filter first foreach found function generated identity if immutable index insert
    invoker key language last level loop new next nothing notice nulls of old over partition perform
    permissive plpgsql policy query raise recursive replace restrict restrictive return returns
    revoke row schema security sequence set setof sql stable stored strict trigger type update valid
    validate values volatile warning while zone
  `),
];

export const TYPES = split(`
  bigint bigserial bool boolean bytea date decimal double float4 float8 int int2 int4 int8 integer
  interval json jsonb numeric precision real serial smallint text time timestamp timestamptz uuid
  varchar vector void
`);

/** The most common built-in functions. */
export const FUNCTIONS = split(`
  abs age array_agg array_append array_length array_remove array_to_string auth.email auth.jwt
  auth.role auth.uid avg bool_and bool_or cardinality ceil coalesce concat concat_ws count currval
  date_part date_trunc decode dense_rank encode extract first_value floor format gen_random_uuid
  generate_series greatest initcap json_agg json_build_object jsonb_agg jsonb_array_elements
  jsonb_array_length jsonb_build_array jsonb_build_object jsonb_each jsonb_set jsonb_typeof lag
  last_value lead least length lower lpad make_interval max md5 min net.http_get net.http_post
  nextval now nullif power random rank regexp_match regexp_replace replace round row_number
  row_to_json setval split_part sqrt storage.filename storage.foldername string_agg string_to_array
  strpos substring sum to_char to_jsonb to_timestamp trim trunc unnest upper
`);

/** The columns of the tables that every cluster has. */
export const SYSTEM_TABLES = [
  {
    schema: 'auth',
    name: 'users',
    columns: split(`
      id aud role email email_change email_confirmed_at confirmed_at invited_at last_sign_in_at
      raw_app_meta_data raw_user_meta_data created_at updated_at banned_until deleted_at
      is_anonymous is_sso_user
    `),
  },
  {
    schema: 'storage',
    name: 'objects',
    columns: split(`
      id bucket_id name owner owner_id metadata user_metadata path_tokens created_at updated_at
      last_accessed_at
    `),
  },
];
