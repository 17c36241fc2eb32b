-- Writes after the indexes exist. The items then fill more than two pages of a scan.

begin;
alter type stage add value 'review' before 'blocked';
commit;

select add_items(401, 600);

update items set stage = 'review', score = score + 1, flag = not flag, title = lower(title),
  tags = array['t3'], amount = -amount where id % 19 = 0;

update items set team = null, title = null, email = null, due = null where id % 47 = 0;

delete from items where id % 53 = 0;
