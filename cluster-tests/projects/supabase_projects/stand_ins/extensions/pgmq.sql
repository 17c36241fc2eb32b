-- Unpartitioned queues, with the tables and signatures of pgmq 1.5.

create table pgmq.meta (
  queue_name varchar unique not null,
  is_partitioned boolean not null,
  is_unlogged boolean not null,
  created_at timestamptz not null default now()
);
create type pgmq.message_record as (
  msg_id bigint, read_ct integer, enqueued_at timestamptz, vt timestamptz, message jsonb,
  headers jsonb
);

create function pgmq.format_table_name(queue_name text, prefix text) returns text language sql
  as $$ select lower(prefix || '_' || queue_name) $$;
-- In `command`, %1$I is the queue's table and %2$I is its archive.
create function pgmq.format_command(command text, queue_name text) returns text language sql
  as $$ select format($1, pgmq.format_table_name($2, 'q'), pgmq.format_table_name($2, 'a')) $$;

create function pgmq.create(queue_name text) returns void language plpgsql as $$
begin
  execute pgmq.format_command(
    'create table if not exists pgmq.%1$I (
       msg_id bigint primary key generated always as identity, read_ct integer not null default 0,
       enqueued_at timestamptz not null default now(), vt timestamptz not null, message jsonb,
       headers jsonb);
     create table if not exists pgmq.%2$I (
       msg_id bigint primary key, read_ct integer not null default 0,
       enqueued_at timestamptz not null default now(),
       archived_at timestamptz not null default now(), vt timestamptz not null, message jsonb,
       headers jsonb)', $1);
  insert into pgmq.meta values ($1, false, false) on conflict do nothing;
end $$;
create function pgmq.drop_queue(queue_name text) returns boolean language plpgsql as $$
begin
  execute pgmq.format_command('drop table if exists pgmq.%1$I, pgmq.%2$I', $1);
  delete from pgmq.meta where meta.queue_name = $1;
  return found;
end $$;
create function pgmq.list_queues() returns setof pgmq.meta language sql
  as $$ select * from pgmq.meta $$;

create function pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[], delay timestamptz)
returns setof bigint language plpgsql as $$
begin
  return query execute pgmq.format_command(
    'insert into pgmq.%1$I (message, headers, vt) select unnest($1), unnest($2), $3
     returning msg_id', $1) using msgs, headers, delay;
end $$;
create function pgmq.send_batch(queue_name text, msgs jsonb[], delay integer default 0)
returns setof bigint language sql
  as $$ select pgmq.send_batch($1, $2, null, clock_timestamp() + $3 * interval '1 s') $$;
create function pgmq.send(queue_name text, msg jsonb, headers jsonb, delay integer default 0)
returns setof bigint language sql as $$
  select pgmq.send_batch($1, array[$2], array[$3], clock_timestamp() + $4 * interval '1 s')
$$;
create function pgmq.send(queue_name text, msg jsonb, delay integer default 0)
returns setof bigint language sql as $$ select pgmq.send_batch($1, array[$2], $3) $$;
create function pgmq.send(queue_name text, msg jsonb, delay timestamptz)
returns setof bigint language sql as $$ select pgmq.send_batch($1, array[$2], null, $3) $$;

create function pgmq.read(queue_name text, vt integer, qty integer, conditional jsonb default '{}')
returns setof pgmq.message_record language plpgsql as $$
begin
  return query execute pgmq.format_command(
    'update pgmq.%1$I set vt = clock_timestamp() + $1, read_ct = read_ct + 1
     where msg_id in (select msg_id from pgmq.%1$I
                      where vt <= clock_timestamp() and ($3 = ''{}'' or message @> $3)
                      order by msg_id limit $2)
     returning *', $1) using vt * interval '1 s', qty, conditional;
end $$;
create function pgmq.pop(queue_name text) returns setof pgmq.message_record language plpgsql as $$
begin
  return query execute pgmq.format_command(
    'delete from pgmq.%1$I
     where msg_id = (select min(msg_id) from pgmq.%1$I where vt <= clock_timestamp())
     returning *', $1);
end $$;

create function pgmq.delete(queue_name text, msg_ids bigint[]) returns setof bigint
language plpgsql as $$
begin
  return query execute pgmq.format_command(
    'delete from pgmq.%1$I where msg_id = any($1) returning msg_id', $1) using msg_ids;
end $$;
create function pgmq.delete(queue_name text, msg_id bigint) returns boolean language sql
  as $$ select count(*) > 0 from pgmq.delete($1, array[$2]) $$;
create function pgmq.archive(queue_name text, msg_ids bigint[]) returns setof bigint
language plpgsql as $$
begin
  return query execute pgmq.format_command(
    'with deleted as (delete from pgmq.%1$I where msg_id = any($1) returning *)
     insert into pgmq.%2$I (msg_id, read_ct, enqueued_at, vt, message, headers)
     select * from deleted returning msg_id', $1) using msg_ids;
end $$;
create function pgmq.archive(queue_name text, msg_id bigint) returns boolean language sql
  as $$ select count(*) > 0 from pgmq.archive($1, array[$2]) $$;
create function pgmq.purge_queue(queue_name text) returns bigint language plpgsql as $$
declare
  deleted bigint;
begin
  execute pgmq.format_command('delete from pgmq.%1$I', $1);
  get diagnostics deleted = row_count;
  return deleted;
end $$;
