-- PostgreSQL generates the rows, and the tables are copied to AeroDB in this order. The user works
-- for tenant 1, which has every tenth contact and ticket. Each contact has ten tickets.

create temporary view size as select current_setting('app.size')::bigint as n;
insert into tenants select i, 'Tenant ' || i from size, generate_series(1, n / 200 + 1) i;
insert into agents select id, case when id = 1 and i = 1 then auth.uid()
  else md5(id || '/' || i)::uuid end from tenants, generate_series(1, 5) i;
insert into contacts select i, case when i % 10 = 0 then 1 else 2 + i / 10 % (n / 200) end,
  'Contact' || i || '@example.com' from size, generate_series(1, n / 100 * 10) i;
insert into tickets select i, c.tenant_id, c.id,
  case when i % 499 = 0 then auth.uid() else md5(c.tenant_id || '/' || 2 + i % 3)::uuid end,
  ('{Refund,Login,Invoice,Export,Outage,Upgrade,Delivery}'::text[])[1 + i % 7] || ' case '
    || left(md5(i::text), 8),
  repeat(md5(i::text) || ' ', 6), (enum_range(null::urgency))[1 + i % 13 % 4],
  array['area' || i % 11, 'topic' || i % 199], i % 9973 / 100.0, opened,
  case when i % 7 > 0 then opened + i % 97 * interval '1 hour' end,
  case when i % 3 > 0 then opened + interval '2 days' end
from size, generate_series(1, n) i, contacts c,
  lateral (select timestamptz '2026-01-01' + i * interval '1 minute' as opened) o
where c.id = 1 + (i - 1) % (n / 100 * 10) order by i;
insert into replies select id * 2 + i, tenant_id, id, repeat(md5(id || '/' || i), 3)
from tickets, generate_series(1, id % 3) i;
