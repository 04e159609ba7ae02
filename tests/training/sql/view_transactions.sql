-- These run beside those of transactions.sql when the views exist.
select name, parcels, postage from sender_totals where id = $2;

select balance from balances where id = $2;

select depot, seen, kind from last_scans where parcel = $1;

select * from depot_load where destination = 1 + $2 % 80 order by status;

insert into visits values ($2, '/prices', now());
select visits from pages where page = '/prices';

update parcels set postage = postage + 1 where id = $1;
select sum(postage) from depot_load;
