-- Both products run this after the rows are loaded.

create function record_change() returns trigger language plpgsql security definer as $$
begin
  new.version := old.version + 1;
  insert into history (ticket_id, actor, change)
  values (new.id, auth.uid(), jsonb_build_object('urgency', new.urgency, 'fee', new.fee));
  return new;
end $$;
create trigger record_change before update on tickets for each row execute function record_change();
