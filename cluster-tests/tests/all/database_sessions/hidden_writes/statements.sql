-- The scripts that `differential.rs` draws from, one in each paragraph. Their results must not
-- depend on the order in which a statement visits rows.
--
-- :few is 2 to 4, :any is 1 to 20, and :fresh is more than the distance between any two keys.

insert into parents (id, code, amount)
values (:fresh + 1, :fresh + 1, 1), (:fresh + 2, null, 2), (:fresh + 3, null, 3),
  (:fresh + 4, :fresh + 4, 4), (:fresh + 5, :fresh + 5, :any) returning *

insert into parents (id, code, amount)
select :fresh + n, case when n = 9 then :any else :fresh + n end, n from generate_series(1, 9) n

insert into parents (id, code, amount)
select id + :fresh, code + :fresh, amount + 1 from parents where id % :few = 0

insert into children select id + :fresh, id, amount from parents order by id limit 9

update parents set amount = amount + :few where amount >= 1

update parents set amount = :any, note = 'single' where id = :few returning *

update parents set code = code + :fresh where code > :few returning id, code

update parents set code = -code where id % :few <> 0

update parents set code = id % 11 + :fresh

update parents set id = id + :fresh where id % :few = 1

update parents set id = -id; update parents set id = -id where id % :few <> 0

update parents p set amount = (select count(*) from parents q where q.amount <= p.amount)

update parents set amount = case when id = :any then 1000000 else amount + 1 end

update children c set amount = p.amount + :any from parents p where p.id = c.parent

insert into parents (id, amount) select n, n from generate_series(:any, :any + 9) n
on conflict (id) do update set amount = parents.amount + excluded.amount returning *

insert into parents (id, code, amount) select :fresh + n, n, n from generate_series(1, 9) n
on conflict (code) do update set note = 'upserted'

insert into parents (id, code, amount) select n % 18, n % 18, 0 from generate_series(1, 25) n
on conflict do nothing

-- The last row affects the first one a second time.
insert into parents (id, amount) select n % 9, 0 from generate_series(1, 10) n
on conflict (id) do update set amount = 0

-- Each row has several matches, but changes once.
update parents set amount = amount + 1 from generate_series(1, 3) n where id > n

delete from parents where id % :few = 0 returning *

delete from parents where amount = :few

delete from children where id > :any; delete from journal where change < :few

with moved as (delete from children where id % :few <> 0 returning *)
insert into children select id + :fresh, parent, amount from moved

with changed as (update parents set amount = amount + 1 returning amount)
select (select sum(amount) from changed), (select sum(amount) from parents)

delete from parents where id between 1 and 9 or code between 1 and 9;
insert into parents (id, code, amount) select n, 10 - n, :any from generate_series(1, 9) n

update links set slot = slot + 1

update links set slot = 0; update links set slot = id

update links set slot = id % (:any + 4); set constraints all immediate; set constraints all deferred

-- In a third of the cases, one parent is still missing at the commit.
insert into links select :fresh + n, :fresh + n, :fresh + n from generate_series(3, 9) n;
insert into parents (id, amount) select :fresh + n, n from generate_series(:few, 9) n

do $$ begin
  update parents set amount = amount + 1 where id <= :any;
  begin
    update parents set note = 'lost';
    delete from parents where id % :few = 0;
    raise exception 'undo';
  exception when raise_exception then
    update children set amount = amount + 1;
  end;
end $$

do $$ begin
  for n in :any .. :any + 8 loop
    begin
      insert into parents (id, code, amount) values (n, n, n);
    exception when unique_violation then
      update parents set amount = amount + 1 where id = n;
    end;
  end loop;
end $$

do $$ declare r record; begin
  for r in select id, amount from parents order by id loop
    update parents set amount = r.amount + 1 where id = r.id + 1;
  end loop;
end $$

declare scan cursor for select id, amount from parents order by id;
fetch 2 from scan; update parents set amount = amount + :any; fetch all from scan; close scan

select id, amount from parents where id > :few order by id for update

alter table parents add column extra_:fresh int default :any;
update parents set extra_:fresh = amount where id % :few = 0

alter table parents rename column note to note_:fresh;
update parents set note_:fresh = 'renamed' where id % :few = 0;
alter table parents add column note text

alter table parents drop column note; alter table parents add column note text default 'added'

create index on children (amount, id)

create unique index on parents (amount, code)

alter table parents add constraint bounded check (amount < :any + 5);
alter table parents drop constraint bounded

alter table children alter column amount type bigint

create table copied as select id, amount from parents;
alter table copied add primary key (id);
update copied set amount = amount + 1;
select * from copied order by id;
drop table copied

truncate journal

update children set amount = amount + 1 where id = :any;
truncate children;
insert into children select id, id, amount from parents

truncate parents restart identity cascade;
insert into parents select n, n, n % 5, 'reloaded' from generate_series(1, 16) n;
insert into children select n, 1 + n % 16, n from generate_series(1, 20) n
