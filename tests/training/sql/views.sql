create materialized view balances as select id, name, balance from senders;
create materialized view depot_load as
select destination, status, count(*) as parcels, sum(postage) as postage, avg(grams) as grams,
  sum(postage * (1 + grams / 1000)) filter (where insured) as insurance
from parcels where posted > date '2024-02-01' group by 1, 2;
create materialized view sender_totals as
select s.id, s.name, d.region, count(p.id) as parcels, sum(p.postage) as postage, max(p.grams) as heaviest
from senders s join depots d on d.id = s.depot left join parcels p on p.sender = s.id group by 1, 2, 3;
create index on sender_totals (id);
create materialized view last_scans as
select distinct on (parcel) parcel, depot, seen, kind, remark from scans order by parcel, seen desc;
create index on last_scans (parcel);
create materialized view slow_scans as
select c.parcel, c.seen, c.remark, p.label, p.postage from scans c join parcels p on p.id = c.parcel
where c.seconds > 600 and p.status <> 'returned';
create materialized view routes as
select d.region, s.tier, count(*) as scans, sum(c.seconds) as seconds, min(c.seen) as first
from scans c join parcels p on p.id = c.parcel join senders s on s.id = p.sender join depots d on d.id = c.depot
where c.kind in ('loaded', 'sorted') group by 1, 2;
create materialized view hourly as
select date_trunc('hour', seen) as hour, kind, count(*) as scans, count(distinct parcel) as parcels,
  count(distinct depot) filter (where seconds > 100) as depots, max(celsius) as warmest
from scans group by 1, 2;
create materialized view heaviest as
select * from (select sender, id, grams, rank() over (partition by sender order by grams desc) as place from parcels) r
where place <= 3;
create materialized view running_payments as
select sender, id, sum(amount) over (partition by sender order by id) as total,
  lag(paid) over (partition by sender order by id) as before
from payments;
create materialized view idle_senders as
select id from senders s where tier = 4 and not exists (select from payments where sender = s.id);
create materialized view remarks as
select parcel, split_part(remark, ' ', 2) as word, seconds * 60 as cost from scans where parcel % 50 = 3;
create materialized view pages as select page, count(*) as visits from visits group by 1;
