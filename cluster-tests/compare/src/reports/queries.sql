-- Each query follows a line with its name, and returns its rows in a defined order.

-- Revenue by month
select date_trunc('month', day::timestamp)::date, count(*), sum(fare), round(avg(minutes), 2)
from rides group by 1 order by 1;

-- Filtered sum
select sum(fare * 0.19) from rides where minutes between 20 and 30 and fare > 5;

-- Distinct riders by station
select origin, count(distinct rider) from rides group by origin order by 2 desc, 1 limit 20;

-- Top riders of a quarter
select u.email, sum(r.fare) from riders u join rides r on r.rider = u.id
where r.day >= '2025-04-01' and r.day < '2025-07-01' group by u.id order by 2 desc, u.id limit 20;

-- One maker, large table first
select count(*), sum(r.minutes) from rides r, bikes b, models m
where b.id = r.bike and m.id = b.model and m.maker = 'maker 7';

-- Eight tables
select home.id, count(*), sum(r.fare)
from rides r, riders u, cities home, stations s, cities c, countries n, bikes b, models m
where u.id = r.rider and home.id = u.city and s.id = r.origin and c.id = s.city
  and n.id = c.country and b.id = r.bike and m.id = b.model and n.name = 'country 3'
  and m.is_electric and b.bought < '2022-03-01'
group by home.id order by home.id;

-- Join key inside OR
select count(*), sum(r.fare) from rides r, riders u
where (u.id = r.rider and u.plan = 'plan 1' and u.city = 4 and r.minutes > 30)
   or (u.id = r.rider and u.plan = 'plan 2' and u.city = 9 and r.minutes < 10);

-- Outer join and histogram
select trips, count(*) from (
  select count(r.id) as trips from riders u left join rides r on r.rider = u.id and r.minutes > 60
  group by u.id
) counted group by trips order by trips;

-- NOT EXISTS
select u.plan, count(*) from riders u
where not exists (select from rides r where r.rider = u.id and r.day >= '2025-11-01')
group by u.plan order by u.plan;

-- EXISTS with an inequality
select count(*) from rides r where r.day >= '2025-12-01'
  and exists (select from repairs p where p.bike = r.bike and p.day > r.day);

-- Correlated average
select count(*) from rides r join bikes b on b.id = r.bike
where b.model = 5 and r.minutes > (select 1.5 * avg(minutes) from rides where bike = b.id);

-- IN with HAVING
select b.model, sum(r.fare) from rides r join bikes b on b.id = r.bike
where b.id in (select bike from repairs group by bike having sum(cost) > 800)
group by b.model order by b.model;

-- Ranking in groups
select city, station, revenue from (
  select s.city, s.id as station, sum(r.fare) as revenue,
    row_number() over (partition by s.city order by sum(r.fare) desc, s.id) as position
  from stations s join rides r on r.destination = s.id group by s.id
) ranked where position = 1 order by city;
