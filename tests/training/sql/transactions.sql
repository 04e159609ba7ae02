-- Blank lines separate the transactions. $1 is a parcel, $2 a sender, and $3 a new number.
select status, grams, postage, posted from parcels where id = $1;

select name, email from senders where id = $2;

select id, status, label from parcels where sender = $2 order by posted desc limit 10;

select id, code from parcels where id between $1 and $1 + 40 order by code;

select count(*), sum(grams) from parcels where id >= $1 and id < $1 + 60;

select p.id, s.name, d.name from parcels p join senders s on s.id = p.sender join depots d on d.id = p.destination
where p.id = $1;

select id, name, settings ->> 'language' from senders where id in ($2, $2 + 1, $2 + 7);

insert into visits values ($2, '/track', '2026-03-01 10:00');

insert into scans values ($1, 1 + $2 % 80, now(), 'sorted', $2 % 900, 12.5, 'by hand');

insert into payments (sender, amount) values ($2, 19.90) returning id, reference;

update parcels set status = 'delivered', grams = grams + 1 where id = $1;

update senders set shipped = shipped + 1 where id = $2;

update senders set tier = (tier + 1) % 5 where id = $2 returning tier;

insert into daily_counts values (1 + $2 % 6, 1)
on conflict (depot) do update set parcels = daily_counts.parcels + 1;

begin;
select tier, balance from senders where id = $2 for update;
insert into parcels values ($3, $2, 1 + $1 % 80, 'posted', 100 + $1 % 900, 4.50, false, '2026-03-01', 'new', 'a gift', null);
update senders set balance = balance - 4.50, shipped = shipped + 1 where id = $2;
update daily_counts set parcels = parcels + 1 where depot = 1 + $2 % 6;
insert into visits values ($2, '/send', current_timestamp);
commit;

begin;
select grams from parcels where id = $1;
update parcels set postage = postage + 1, label = 'relabelled' where id = $1;
savepoint draft;
insert into parcels (id, sender, destination, status, grams, postage, posted) values ($3, $2, 3, 'draft', 1, 0, '2026-03-02');
select postage from parcels where id = $1;
release draft;
delete from parcels where id = $3;
commit;

insert into pickups (parcel, details) values ($1, '{"floor": 3, "bell": "left"}');
delete from pickups where id = (select id from pickups order by id limit 1 for update skip locked) returning details;

select charge($2, $1);
