-- A hypertable stays an ordinary table. Buckets cannot be months or years.

create function create_hypertable(
  relation regclass, time_column_name name, chunk_time_interval interval default null,
  if_not_exists boolean default false, migrate_data boolean default false
) returns void language plpgsql as $$ begin end $$;

create function time_bucket(bucket_width interval, ts timestamptz) returns timestamptz
language sql immutable as $$ select date_bin($1, $2, '2000-01-03 00:00+00') $$;
