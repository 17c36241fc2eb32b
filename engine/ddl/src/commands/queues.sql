-- The objects of the extension pgmq, with the signatures of its version 1.5.

create schema if not exists pgmq;

create type pgmq.message_record as (
  msg_id bigint, read_ct integer, enqueued_at timestamptz, vt timestamptz, message jsonb,
  headers jsonb
);

create table pgmq.meta (
  queue_name text primary key,
  is_partitioned boolean not null default false,
  is_unlogged boolean not null default false,
  created_at timestamptz not null default now()
);

create function pgmq.format_table_name(queue_name text, prefix text) returns text
language plpgsql immutable as $$
begin
  if length(queue_name) > 47 or queue_name !~ '^[A-Za-z0-9_-]+$' then
    raise exception 'invalid queue name "%"', queue_name
      using hint = 'Use up to 47 letters, digits, _ and -.';
  end if;
  return prefix || '_' || lower(queue_name);
end $$;

create function pgmq.create_tables(queue_name text) returns void language plpgsql as $$
declare
  queued text := pgmq.format_table_name(queue_name, 'q');
  archived text := pgmq.format_table_name(queue_name, 'a');
  command text;
begin
  foreach command in array array[
    format('create table if not exists pgmq.%I (
      msg_id bigint generated always as identity primary key, read_ct integer not null default 0,
      enqueued_at timestamptz not null default now(), vt timestamptz not null, message jsonb,
      headers jsonb)', queued),
    format('create index if not exists %I on pgmq.%I (vt)', queued || '_vt_idx', queued),
    format('create table if not exists pgmq.%I (
      msg_id bigint primary key, read_ct integer not null default 0,
      enqueued_at timestamptz not null default now(),
      archived_at timestamptz not null default now(), vt timestamptz not null, message jsonb,
      headers jsonb)', archived)
  ] loop
    execute command;
  end loop;
end $$;

create function pgmq.drop_tables(queue_name text) returns void language plpgsql as $$
declare
  command text := format('drop table if exists pgmq.%I, pgmq.%I',
    pgmq.format_table_name(queue_name, 'q'), pgmq.format_table_name(queue_name, 'a'));
begin
  execute command;
end $$;

create function pgmq.register_queue(text) returns void language sql as $$
  insert into pgmq.meta (queue_name) values ($1) on conflict do nothing
$$;

create function pgmq.unregister_queue(text) returns boolean language plpgsql as $$
begin
  delete from pgmq.meta where queue_name = $1;
  return found;
end $$;

-- A function that has definitions runs while its migration is planned, and can leave only a whole
-- block to run later.
create function pgmq.create(queue_name text) returns void language plpgsql as $$
begin
  perform pgmq.create_tables(queue_name);
  execute format('do %L', format('begin perform pgmq.register_queue(%L); end', queue_name));
end $$;

create function pgmq.drop_queue(queue_name text) returns boolean language plpgsql as $$
begin
  perform pgmq.drop_tables(queue_name);
  execute format('do %L', format('begin perform pgmq.unregister_queue(%L); end', queue_name));
  return true;
end $$;

create function pgmq.list_queues() returns setof pgmq.meta language sql stable as $$
  select * from pgmq.meta
$$;

create function pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[], delay timestamptz)
returns setof bigint language plpgsql as $$
begin
  -- A row grows when it is read or archived, and must still fit into a document then.
  if exists (select from unnest(msgs, headers) given (body, head)
             where octet_length(concat(body, head)) > 1048000) then
    raise exception 'a message and its headers can have at most 1048000 bytes'
      using errcode = '22001', hint = 'Store the content elsewhere, and send a reference to it.';
  end if;
  return query execute format(
    'with sent as (
       insert into pgmq.%I (vt, message, headers)
       select $1, body, head from unnest($2, $3) given (body, head) returning msg_id)
     select msg_id from sent', pgmq.format_table_name(queue_name, 'q'))
    using delay, msgs, coalesce(headers, '{}'::jsonb[]);
end $$;

create function pgmq.send(queue_name text, msg jsonb, headers jsonb, delay timestamptz)
returns setof bigint language sql as $$
  select * from pgmq.send_batch(queue_name, array[msg], array[headers], delay)
$$;

create function pgmq.send(queue_name text, msg jsonb)
returns setof bigint language sql as $$
  select * from pgmq.send(queue_name, msg, null::jsonb, now())
$$;

create function pgmq.send(queue_name text, msg jsonb, headers jsonb)
returns setof bigint language sql as $$
  select * from pgmq.send(queue_name, msg, headers, now())
$$;

create function pgmq.send(queue_name text, msg jsonb, delay integer)
returns setof bigint language sql as $$
  select * from pgmq.send(queue_name, msg, null::jsonb, now() + delay * interval '1 second')
$$;

create function pgmq.send(queue_name text, msg jsonb, delay timestamptz)
returns setof bigint language sql as $$
  select * from pgmq.send(queue_name, msg, null::jsonb, delay)
$$;

create function pgmq.send(queue_name text, msg jsonb, headers jsonb, delay integer)
returns setof bigint language sql as $$
  select * from pgmq.send(queue_name, msg, headers, now() + delay * interval '1 second')
$$;

create function pgmq.send_batch(queue_name text, msgs jsonb[])
returns setof bigint language sql as $$
  select * from pgmq.send_batch(queue_name, msgs, null::jsonb[], now())
$$;

create function pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[])
returns setof bigint language sql as $$
  select * from pgmq.send_batch(queue_name, msgs, headers, now())
$$;

create function pgmq.send_batch(queue_name text, msgs jsonb[], delay integer)
returns setof bigint language sql as $$
  select * from pgmq.send_batch(
    queue_name, msgs, null::jsonb[], now() + delay * interval '1 second')
$$;

create function pgmq.send_batch(queue_name text, msgs jsonb[], delay timestamptz)
returns setof bigint language sql as $$
  select * from pgmq.send_batch(queue_name, msgs, null::jsonb[], delay)
$$;

create function pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[], delay integer)
returns setof bigint language sql as $$
  select * from pgmq.send_batch(queue_name, msgs, headers, now() + delay * interval '1 second')
$$;

-- It returns the messages that fit into 128 KiB, and at least one. A read that exceeded a limit of
-- its call would change nothing, and so fail again on every attempt. The tightest limit is that on
-- steps, for arrays of numbers.
create function pgmq.read(queue_name text, vt integer, qty integer, conditional jsonb default '{}')
returns setof pgmq.message_record language plpgsql as $$
declare
  queued text := pgmq.format_table_name(queue_name, 'q');
  waiting bigint[];
  taken integer := 1;
begin
  execute format(
    'select array(select msg_id from pgmq.%I where vt <= now() %s order by msg_id limit $2
                  for update skip locked)',
    queued, case when conditional <> '{}' then 'and message @> $1' end)
    into waiting using conditional, qty;
  if cardinality(waiting) > 1 then
    execute format(
      'with recursive sizes (messages, bytes) as (
         select 0, 0
         union all
         select messages + 1, bytes + (select octet_length(concat(message, headers))
                                       from pgmq.%I where msg_id = $1[messages + 1])
         from sizes where bytes <= $2)
       select greatest(max(messages), 1) from sizes where bytes <= $2', queued)
      into taken using waiting, 131072;
  end if;
  return query execute format(
    'with hidden as (
       update pgmq.%I set vt = $1, read_ct = read_ct + 1 where msg_id = any($2)
       returning msg_id, read_ct, enqueued_at, vt, message, headers)
     select * from hidden order by msg_id', queued)
    using now() + vt * interval '1 second', waiting[1 : taken];
end $$;

create function pgmq.pop(queue_name text) returns setof pgmq.message_record language plpgsql as $$
begin
  return query execute format(
    'with taken as (
       delete from pgmq.%1$I
       where msg_id = (select msg_id from pgmq.%1$I where vt <= now() order by msg_id limit 1
                       for update skip locked)
       returning msg_id, read_ct, enqueued_at, vt, message, headers)
     select * from taken', pgmq.format_table_name(queue_name, 'q'));
end $$;

create function pgmq.set_vt(queue_name text, msg_id bigint, vt integer)
returns setof pgmq.message_record language plpgsql as $$
begin
  return query execute format(
    'with hidden as (
       update pgmq.%I set vt = $1 where msg_id = $2
       returning msg_id, read_ct, enqueued_at, vt, message, headers)
     select * from hidden', pgmq.format_table_name(queue_name, 'q'))
    using now() + vt * interval '1 second', msg_id;
end $$;

create function pgmq.delete(queue_name text, msg_ids bigint[]) returns setof bigint
language plpgsql as $$
begin
  return query execute format(
    'with taken as (delete from pgmq.%I where msg_id = any($1) returning msg_id)
     select msg_id from taken', pgmq.format_table_name(queue_name, 'q'))
    using msg_ids;
end $$;

create function pgmq.delete(queue_name text, msg_id bigint) returns boolean language sql as $$
  select count(*) > 0 from pgmq.delete(queue_name, array[msg_id]) taken
$$;

create function pgmq.archive(queue_name text, msg_ids bigint[]) returns setof bigint
language plpgsql as $$
begin
  return query execute format(
    'with taken as (delete from pgmq.%I where msg_id = any($1) returning *),
     kept as (
       insert into pgmq.%I (msg_id, read_ct, enqueued_at, vt, message, headers)
       select msg_id, read_ct, enqueued_at, vt, message, headers from taken returning msg_id)
     select msg_id from kept',
    pgmq.format_table_name(queue_name, 'q'), pgmq.format_table_name(queue_name, 'a'))
    using msg_ids;
end $$;

create function pgmq.archive(queue_name text, msg_id bigint) returns boolean language sql as $$
  select count(*) > 0 from pgmq.archive(queue_name, array[msg_id]) kept
$$;

create function pgmq.purge_queue(queue_name text) returns bigint language plpgsql as $$
declare
  purged bigint;
begin
  execute format('with taken as (delete from pgmq.%I returning 1) select count(*) from taken',
    pgmq.format_table_name(queue_name, 'q')) into purged;
  return purged;
end $$;

grant execute on all functions in schema pgmq to public;
