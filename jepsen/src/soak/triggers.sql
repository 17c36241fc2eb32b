-- Runs after the rows are loaded.

insert into workers (id) select generate_series(1, 500);

create function stamp_task() returns trigger language plpgsql as $$
begin
  new.updated_at := now();
  return new;
end $$;
create trigger stamp_task before update on tasks for each row execute function stamp_task();

-- Every change of a task moves its project in an index, which makes projects hot rows.
create function track_task() returns trigger language plpgsql security definer as $$
begin
  insert into audit_log (actor_id, old_row, new_row)
  values (auth.uid(), to_jsonb(old), to_jsonb(new));
  update projects set changed_at = now(),
    task_count = task_count + case tg_op when 'INSERT' then 1 when 'DELETE' then -1 else 0 end
  where id = coalesce(new.project_id, old.project_id);
  if tg_op = 'INSERT' then
    insert into notifications (user_id, task_id) values (new.assignee_id, new.id);
  end if;
  return null;
end $$;
create trigger track_task after insert or update or delete on tasks
for each row execute function track_task();

create extension pg_cron;
select cron.schedule('prune-audit-log', '* * * * *',
  $$delete from audit_log where created_at < now() - interval '1 minute'$$);
