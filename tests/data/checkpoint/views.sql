select * from t
select t.id, s, name from t join u on u.id = k
select t.id, name from t left join u on u.id = n
select a.id, b.name, c.name other from t a, u b, u c where b.id = a.k and c.id = a.n
select t.id, u.id other from t join u on t.n between u.id - 2 and u.id + 2
select k, count(*) from t group by k
select k, sum(n) n, avg(x), sum(f) f, bool_or(n > 0), var_pop(n) from t group by k
select distinct x, j from t
select n from t except all select id from u
select k, max(s) from t group by k
select k, min(at), max(x), count(*) from t group by k
select k, count(distinct s) s, count(distinct s) filter (where n > 0), sum(distinct x) from t group by k
select k, percentile_disc(0.5) within group (order by n), string_agg(s, '' order by id), max(f) from t group by k
select distinct on (k) k, id from t order by k, x desc, s, id
select id, lag(n) over (partition by k order by id), rank() over (partition by k order by id) from t
select id, s from t where mz_now() < 9000000000000000 + id
select name, count(*) from v2 group by name
select a.id, b.name from v1 a join v2 b using (id) join v3 c using (id)
select k, percentile_disc(0.5) within group (order by n) from t group by k
select k, min_by(s, id), max_by(s, id) from t group by k
