-- Blank lines separate the queries. $1 is a parcel, and $2 a sender.
select status, insured, count(*), sum(postage), avg(grams), sum(postage * (1 - 0.19) * grams), min(posted), max(label)
from parcels where posted < date '2026-05-01' - $2 % 30 group by 1, 2 order by 1, 2;

select count(*), sum(seconds), avg(celsius) from scans where depot between 5 and 5 + $2 % 60 and kind <> 'lost';

select parcel, count(*), max(seen) from scans group by 1 order by 2 desc, 1 limit 20;

select kind, count(distinct parcel), count(distinct remark) from scans where depot < 30 group by 1;

select remark, depot, count(*), avg(length(remark)) from scans where remark <> '' group by 1, 2 order by 3 desc limit 10;

select extract(year from posted), to_char(posted, 'Mon'), sum(case when insured then postage else 0 end)
from parcels where grams < 4000 group by 1, 2 order by 1, 2;

select date_trunc('minute', seen), count(*) from scans where kind = 'loaded' group by 1 order by 1 limit 50;

select id, label from parcels where label like '%glass%a1%' and status in ('posted', 'sorted') order by postage desc, id limit 25;

select upper(substring(label from 1 for 5)), count(*) from parcels where label ~ '[0-9]{4}$' or label ilike '%BOOKS 0%' group by 1;

select * from scans order by seconds desc, seen limit 100;

select d.region, s.tier, sum(p.postage), count(*) from parcels p join senders s on s.id = p.sender
join depots d on d.id = s.depot where p.posted between date '2024-06-01' and date '2025-06-01' group by 1, 2 order by 3 desc;

select origin.name, target.name, min(s.name), avg(c.seconds) from scans c join parcels p on p.id = c.parcel
join senders s on s.id = p.sender join depots origin on origin.id = s.depot join depots target on target.id = p.destination
where origin.region = 'north' and target.region in ('east', 'islands') and s.tier = $2 % 5 group by 1, 2;

select s.id, s.name, count(p.id) from senders s left join parcels p on p.sender = s.id and p.status = 'returned'
group by 1, 2 order by 3 desc, 1 limit 30;

select status, count(*) from parcels p where grams > 15000
and exists (select from scans c where c.parcel = p.id and c.seconds > 800)
and sender not in (select id from senders where tier = 0) group by 1;

select id from parcels p where destination = 2 and postage > (select avg(postage) from parcels where sender = p.sender);

select sender, id, row_number() over w, sum(grams) over w from parcels where destination < 5
window w as (partition by sender order by posted, id);

select destination, percentile_cont(0.5) within group (order by grams), string_agg(distinct status, ', ')
from parcels where insured group by 1;

select tag, count(*) from parcels, unnest(tags) tag group by 1 union all select settings ->> 'language', count(*) from senders group by 1;

select jsonb_agg(jsonb_build_object('id', id, 'label', label, 'posted', posted)) from parcels where id between $1 and $1 + 3000;

select count(*) from parcels where id < 3000 and to_tsvector('english', label) @@ to_tsquery('english', 'fragile & glass');

select * from parcels where id between $1 and $1 + 10000;

update parcels set postage = postage + 0.10 where id between $1 and $1 + 2000;
