-- Nexmark q0 to q22, written after the descriptions in github.com/nexmark/nexmark. Differences from the forms for Flink:
--   TUMBLE and HOP are date_bin, SESSION is lag and a running sum, and no window is ever closed;
--   q12 uses the time of the event, as there is no processing time; q10 is only the projection, without the files;
--   q13 is an ordinary join; q14 counts characters without a user's function; ORDER BY has further columns against ties.

CREATE MATERIALIZED VIEW q0 AS SELECT auction, bidder, price, date_time, extra FROM bid;

CREATE MATERIALIZED VIEW q1 AS SELECT auction, bidder, 0.908 * price AS price, date_time, extra FROM bid;

CREATE MATERIALIZED VIEW q2 AS SELECT auction, price FROM bid WHERE auction % 123 = 0;

CREATE MATERIALIZED VIEW q3 AS
  SELECT p.name, p.city, p.state, a.id FROM auction a JOIN person p ON a.seller = p.id
  WHERE a.category = 10 AND p.state IN ('OR', 'ID', 'CA');

CREATE MATERIALIZED VIEW q4 AS
  SELECT category, avg(final) FROM (
    SELECT a.category, max(b.price) AS final FROM auction a JOIN bid b ON a.id = b.auction
    WHERE b.date_time BETWEEN a.date_time AND a.expires GROUP BY a.id, a.category) q
  GROUP BY category;

CREATE MATERIALIZED VIEW q5 AS
  WITH counts AS (
    SELECT auction, date_bin('2 seconds', date_time, timestamp '2000-01-01') - k * interval '2 seconds' AS starttime, count(*) AS num
    FROM bid, generate_series(0, 4) k GROUP BY 1, 2)
  SELECT c.auction, c.num FROM counts c
  JOIN (SELECT starttime, max(num) AS maxn FROM counts GROUP BY 1) m ON c.starttime = m.starttime AND c.num >= m.maxn;

CREATE MATERIALIZED VIEW q6 AS
  SELECT seller, avg(price) OVER (PARTITION BY seller ORDER BY date_time, id ROWS BETWEEN 10 PRECEDING AND CURRENT ROW)
  FROM (SELECT a.id, a.seller, b.price, b.date_time, row_number() OVER (PARTITION BY a.id, a.seller ORDER BY b.price DESC, b.date_time) AS n
        FROM auction a JOIN bid b ON a.id = b.auction WHERE b.date_time BETWEEN a.date_time AND a.expires) q
  WHERE n <= 1;

CREATE MATERIALIZED VIEW q7 AS
  SELECT b.auction, b.price, b.bidder, b.date_time, b.extra FROM bid b
  JOIN (SELECT max(price) AS maxprice, date_bin('10 seconds', date_time, timestamp '2000-01-01') + interval '10 seconds' AS endtime
        FROM bid GROUP BY 2) m ON b.price = m.maxprice
  WHERE b.date_time BETWEEN m.endtime - interval '10 seconds' AND m.endtime;

CREATE MATERIALIZED VIEW q8 AS
  SELECT p.id, p.name, p.starttime
  FROM (SELECT id, name, date_bin('10 seconds', date_time, timestamp '2000-01-01') AS starttime FROM person GROUP BY 1, 2, 3) p
  JOIN (SELECT seller, date_bin('10 seconds', date_time, timestamp '2000-01-01') AS starttime FROM auction GROUP BY 1, 2) a
  ON p.id = a.seller AND p.starttime = a.starttime;

CREATE MATERIALIZED VIEW q9 AS
  SELECT id, item_name, description, initial_bid, reserve, date_time, expires, seller, category, extra, auction, bidder, price, bid_date_time, bid_extra
  FROM (SELECT a.*, b.auction, b.bidder, b.price, b.date_time AS bid_date_time, b.extra AS bid_extra,
               row_number() OVER (PARTITION BY a.id ORDER BY b.price DESC, b.date_time, b.extra) AS n
        FROM auction a JOIN bid b ON a.id = b.auction WHERE b.date_time BETWEEN a.date_time AND a.expires) q
  WHERE n <= 1;

CREATE MATERIALIZED VIEW q10 AS
  SELECT auction, bidder, price, date_time, extra, to_char(date_time, 'YYYY-MM-DD') AS dt, to_char(date_time, 'HH24:MI') AS hm FROM bid;

CREATE MATERIALIZED VIEW q11 AS
  SELECT bidder, count(*) AS bid_count, min(date_time) AS starttime, max(date_time) + interval '10 seconds' AS endtime
  FROM (SELECT bidder, date_time, sum(is_new) OVER (PARTITION BY bidder ORDER BY date_time) AS session
        FROM (SELECT bidder, date_time,
                     CASE WHEN date_time - lag(date_time) OVER (PARTITION BY bidder ORDER BY date_time) <= interval '10 seconds' THEN 0 ELSE 1 END AS is_new
              FROM bid) a) b
  GROUP BY bidder, session;

CREATE MATERIALIZED VIEW q12 AS
  SELECT bidder, count(*) AS bid_count, date_bin('10 seconds', date_time, timestamp '2000-01-01') AS starttime FROM bid GROUP BY 1, 3;

CREATE MATERIALIZED VIEW q13 AS
  SELECT b.auction, b.bidder, b.price, b.date_time, s.value FROM bid b JOIN side_input s ON b.auction % 10000 = s.key;

CREATE MATERIALIZED VIEW q14 AS
  SELECT auction, bidder, 0.908 * price AS price,
         CASE WHEN extract(hour FROM date_time) BETWEEN 8 AND 18 THEN 'dayTime'
              WHEN extract(hour FROM date_time) <= 6 OR extract(hour FROM date_time) >= 20 THEN 'nightTime' ELSE 'otherTime' END AS bid_time_type,
         date_time, extra, length(extra) - length(replace(extra, 'c', '')) AS c_counts
  FROM bid WHERE 0.908 * price > 1000000 AND 0.908 * price < 50000000;

CREATE MATERIALIZED VIEW q15 AS
  SELECT to_char(date_time, 'YYYY-MM-DD') AS day, count(*) AS total_bids,
         count(*) FILTER (WHERE price < 10000) AS rank1_bids,
         count(*) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_bids,
         count(*) FILTER (WHERE price >= 1000000) AS rank3_bids,
         count(DISTINCT bidder) AS total_bidders,
         count(DISTINCT bidder) FILTER (WHERE price < 10000) AS rank1_bidders,
         count(DISTINCT bidder) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_bidders,
         count(DISTINCT bidder) FILTER (WHERE price >= 1000000) AS rank3_bidders,
         count(DISTINCT auction) AS total_auctions,
         count(DISTINCT auction) FILTER (WHERE price < 10000) AS rank1_auctions,
         count(DISTINCT auction) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_auctions,
         count(DISTINCT auction) FILTER (WHERE price >= 1000000) AS rank3_auctions
  FROM bid GROUP BY 1;

CREATE MATERIALIZED VIEW q16 AS
  SELECT channel, to_char(date_time, 'YYYY-MM-DD') AS day, max(to_char(date_time, 'HH24:MI')) AS minute, count(*) AS total_bids,
         count(*) FILTER (WHERE price < 10000) AS rank1_bids,
         count(*) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_bids,
         count(*) FILTER (WHERE price >= 1000000) AS rank3_bids,
         count(DISTINCT bidder) AS total_bidders,
         count(DISTINCT bidder) FILTER (WHERE price < 10000) AS rank1_bidders,
         count(DISTINCT bidder) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_bidders,
         count(DISTINCT bidder) FILTER (WHERE price >= 1000000) AS rank3_bidders,
         count(DISTINCT auction) AS total_auctions,
         count(DISTINCT auction) FILTER (WHERE price < 10000) AS rank1_auctions,
         count(DISTINCT auction) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_auctions,
         count(DISTINCT auction) FILTER (WHERE price >= 1000000) AS rank3_auctions
  FROM bid GROUP BY 1, 2;

CREATE MATERIALIZED VIEW q17 AS
  SELECT auction, to_char(date_time, 'YYYY-MM-DD') AS day, count(*) AS total_bids,
         count(*) FILTER (WHERE price < 10000) AS rank1_bids,
         count(*) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_bids,
         count(*) FILTER (WHERE price >= 1000000) AS rank3_bids,
         min(price) AS min_price, max(price) AS max_price, avg(price) AS avg_price, sum(price) AS sum_price
  FROM bid GROUP BY 1, 2;

CREATE MATERIALIZED VIEW q18 AS
  SELECT auction, bidder, price, channel, url, date_time, extra
  FROM (SELECT *, row_number() OVER (PARTITION BY bidder, auction ORDER BY date_time DESC, extra) AS n FROM bid) b WHERE n <= 1;

CREATE MATERIALIZED VIEW q19 AS
  SELECT * FROM (SELECT *, row_number() OVER (PARTITION BY auction ORDER BY price DESC, extra) AS n FROM bid) b WHERE n <= 10;

CREATE MATERIALIZED VIEW q20 AS
  SELECT b.auction, b.bidder, b.price, b.channel, b.url, b.date_time AS bid_date_time, b.extra AS bid_extra,
         a.item_name, a.description, a.initial_bid, a.reserve, a.date_time, a.expires, a.seller, a.category, a.extra
  FROM bid b JOIN auction a ON b.auction = a.id WHERE a.category = 10;

CREATE MATERIALIZED VIEW q21 AS
  SELECT auction, bidder, price, channel,
         CASE lower(channel) WHEN 'apple' THEN '0' WHEN 'google' THEN '1' WHEN 'facebook' THEN '2' WHEN 'baidu' THEN '3'
              ELSE (regexp_match(url, '([&?]|^)channel_id=([^&]*)'))[2] END AS channel_id
  FROM bid
  WHERE (regexp_match(url, '([&?]|^)channel_id=([^&]*)'))[2] IS NOT NULL OR lower(channel) IN ('apple', 'google', 'facebook', 'baidu');

CREATE MATERIALIZED VIEW q22 AS
  SELECT auction, bidder, price, channel, split_part(url, '/', 4) AS dir1, split_part(url, '/', 5) AS dir2, split_part(url, '/', 6) AS dir3 FROM bid;
