"""The benchmarks that are run, and the tables that show their figures.

Most rows have the figure of clusterd, that of its peer, and how many times as fast clusterd is.
"""

from dataclasses import dataclass

from readers import Reader, cell, extreme, inverse, phrase, quotient, scaled
from results import RATIO

NEXMARK_QUERIES = [f"q{number}" for number in (2, 3, 4, 5, 7, 8, 9, 15, 16, 17, 18, 20, 22)]
TPCH_VIEWS = ["q1", "q3", "q5"]
VIEWS = {
    "sum_float": "sum and average",
    "count_distinct": "`count(distinct)`",
    "top_3_rank": "top three by rank",
    "lag": "`lag`",
    "inner_chain_6": "five joins",
    "previous_event_time": "each row's predecessor, by subquery",
}


def bench(arguments: str) -> list[str]:
    name, _, rest = arguments.partition(" ")
    return [f"{{bench}} {name} --binary {{clusterd}} {rest}"]


def nexmark(arguments: str) -> list[str]:
    return bench(f"nexmark --feldera {{feldera}} --live-seconds 2 {arguments}")


# The commands of each run. Their outputs are read as one text.
MEASUREMENTS = {
    "views": bench(f"views --only {','.join(VIEWS)},many --views 200"),
    "nexmark": nexmark(f"--only {','.join(NEXMARK_QUERIES)}"),
    "q4-on-disk": nexmark("--only q4 --events 3000000 --batch 2000 --state-memory-mib 8"),
    "q9-on-disk": nexmark("--only q9 --events 1500000 --batch 2000 --state-memory-mib 64"),
    "ingestion": nexmark("--only none --events 5000000"),
    "by-hand": [
        "{tpch} gen --scale 0.1 --out {folder}/tables",
        *(f"{program} {view} 1 {{folder}}/tables" for view in TPCH_VIEWS for program in ("{by_hand}", "{engine}")),
    ],
    "side-by-side": bench("side-by-side --rounds 1 --seconds 2"),
    "oltp": bench("oltp --only pgbench,sysbench --rounds 1 --seconds 2"),
    "tpcc": [
        *bench("tpcc --warehouses 2 --clients 8,32 --rounds 1 --seconds 4"),
        *bench("tpcc --warehouses 10 --clients 8 --rounds 1 --seconds 4"),
    ],
    "inserts": bench("inserts --rounds 51"),
    "routines": bench("routines --only loops --rounds 3"),
    "analytics": bench("analytics --tpch {tpch}"),
    "reads": bench("reads --recorded --orders 100000 --rounds 21"),
    "connect": bench("connect --rounds 1"),
    "standbys": bench("network --only standbys --rounds 1 --seconds 2"),
    "etcd": bench("etcd --clients 1,64 --rounds 1 --seconds 2 --kills 1"),
    "slow-network": bench("network --only latency --round-trips-ms 20 --no-narrow-link --seconds 3"),
}


@dataclass(frozen=True)
class Figure:
    read: Reader
    unit: str


@dataclass(frozen=True)
class Row:
    label: str
    measurement: str
    figures: list[Figure | None]

    def key(self, table: "Table") -> str:
        return f"{table.name}: {self.label}"


@dataclass(frozen=True)
class Table:
    name: str
    header: list[str]
    rows: list[Row]


def rates(label: str, measurement: str, ours: Reader, theirs: Reader) -> Row:
    return Row(label, measurement, [Figure(ours, "/s"), Figure(theirs, "/s"), Figure(quotient(ours, theirs), RATIO)])


def times(label: str, measurement: str, ours: Reader, theirs: Reader, unit: str = " ms") -> Row:
    return Row(label, measurement, [Figure(ours, unit), Figure(theirs, unit), Figure(quotient(theirs, ours), RATIO)])


def compared(name: str, peer: str, rows: list[Row]) -> Table:
    return Table(name, ["what", "clusterd", peer, "speed"], rows)


def view(name: str, label: str) -> Row:
    row = rf"{name} \|"
    update, growth = Figure(cell(row, 3), " ms"), Figure(quotient(cell(row, 3), cell(row, 2)), RATIO)
    return Row(label, "views", [update, growth, Figure(cell(row, 7), " s"), Figure(cell(row, 10), " MB")])


def nexmark_query(label: str, measurement: str, query: str) -> Row:
    row = rf"{query} \|"
    batches, live = (Figure(cell(row, column), RATIO) for column in (6, 10))
    return Row(label, measurement, [Figure(scaled(cell(row, 2), 1000), "/s"), batches, live])


def nexmark_mean(phase: str) -> Figure:
    return Figure(phrase(f"dbsp, geometric mean {phase}: #x"), RATIO)


def by_hand(query: str) -> Row:
    ours, theirs = (phrase(rf"{rate}  {query} batch=10000: n=\d+ p50=#us") for rate in ("CPU second", "updates/s"))
    return times(query.upper(), "by-hand", scaled(ours, 1e-3), scaled(theirs, 1e-3))


def side_by_side(label: str, row: str) -> Row:
    return rates(label, "side-by-side", cell(row, 2), cell(row, 1))


def oltp(label: str, measurement: str, row: str) -> Row:
    return rates(label, measurement, cell(row, 3), cell(row, 1))


def tpcc(warehouses: int, clients: int) -> Row:
    label = f"{warehouses} warehouses, {clients} clients"
    row = rf"{label} \| \d+/s"
    rate = oltp(label, "tpcc", row)
    return Row(label, "tpcc", [*rate.figures, Figure(cell(row, 4), " %"), Figure(cell(row, 2), " %")])


def loop(label: str, row: str) -> Row:
    return times(f"PL/pgSQL loop: {label}", "routines", cell(row, 2), cell(row, 1), " µs")


def connect(label: str, row: str) -> Row:
    return times(label, "connect", cell(row, 2), cell(row, 1), " s")


def standbys(label: str, what: str) -> Row:
    row = rf"1 ms \| {what} \|"
    return rates(label, "standbys", cell(row, 2), cell(row, 2, "PostgreSQL #"))


def etcd(label: str, what: str, clients: int) -> Row:
    row = rf"{what}[^|]*\| {clients} \|"
    return rates(label, "etcd", cell(row, 4), cell(row, 2))


def slow_write(label: str, condition: str, role: str, clients: int) -> Row:
    row = rf"{condition} \| median write through {role}, {clients} client"
    return times(label, "slow-network", cell(row, 2), cell(row, 2, "etcd #"))


RECORDED = r"(?!geometric mean)[^|]+\| [\d.]+ \|"

TABLES = [
    Table("views", ["view", "update", "growth", "build", "memory"], [view(*of) for of in VIEWS.items()]),
    Table(
        "costs",
        ["what", "processor time"],
        [
            Row("a write that 10 views read", "views", [Figure(cell("a write that 10 views", 1), " ms")]),
            Row("a write that 200 views read", "views", [Figure(phrase("200 views read: # ms"), " ms")]),
        ],
    ),
    Table(
        "nexmark",
        ["query", "end to end", "engine, batches", "engine, live"],
        [
            Row("geometric mean", "nexmark", [None, nexmark_mean("in batches"), nexmark_mean("live")]),
            *(nexmark_query(query, "nexmark", query) for query in NEXMARK_QUERIES),
            nexmark_query("q4 on disk", "q4-on-disk", "q4"),
            nexmark_query("q9 on disk", "q9-on-disk", "q9"),
            Row("no view, sustained", "ingestion", [Figure(scaled(cell("none", 2), 1000), "/s"), None, None]),
        ],
    ),
    compared("by hand", "by hand", [by_hand(query) for query in TPCH_VIEWS]),
    compared(
        "transactions",
        "PostgreSQL",
        [
            times("UPDATE, until a view shows it", "side-by-side", cell("one update", 2), cell("one update", 1)),
            side_by_side("prepared lookup, 1 client", "SELECT .* 1 connection, prepared"),
            side_by_side("prepared lookups, 128 clients", "SELECT .* 128 connections, prepared"),
            side_by_side("unprepared lookups, 128 clients", "SELECT .* 128 connections, simple"),
            side_by_side("INSERT, 1 client", "durable .* 1 connection,"),
            side_by_side("INSERT, 128 clients", "durable .* 128 connections,"),
            times("INSERT of 1,000 literal rows", "inserts", cell("keyed", 3), cell("keyed", 1)),
            times("the same from arrays", "inserts", cell("keyed", 4), cell("keyed", 2)),
            oltp("pgbench, scale 1", "oltp", "pgbench, scale 1, 16 clients"),
            oltp("pgbench, scale 10", "oltp", "pgbench, scale 10, 16 clients"),
            oltp("sysbench, 1M rows", "oltp", "sysbench .*uniform, strict serializable"),
            loop("arithmetic", "arithmetic"),
            loop("UPDATE", "UPDATE by key"),
            loop("INSERT and read", "INSERT, then a read"),
        ],
    ),
    Table(
        "tpcc",
        ["load", "clusterd", "PostgreSQL", "speed", "failed, clusterd", "failed, PostgreSQL"],
        [tpcc(10, 8), tpcc(2, 8), tpcc(2, 32)],
    ),
    Table(
        "queries",
        ["what", "speed"],
        [
            Row("TPC-H, geometric mean", "analytics", [Figure(inverse(phrase("mean of the ratios #x")), RATIO)]),
            Row("TPC-H, worst ratio", "analytics", [Figure(inverse(extreme(max, r"q\d", 3)), RATIO)]),
            Row("ORMs, geometric mean", "reads", [Figure(inverse(cell("geometric mean", 3)), RATIO)]),
            Row("ORMs, worst ratio", "reads", [Figure(inverse(extreme(max, RECORDED, 3)), RATIO)]),
        ],
    ),
    compared(
        "connectors",
        "PostgreSQL",
        [
            connect("a source's first copy, against `pg_dump` into `psql`", r"first copy of \d+ rows"),
            rates("changed rows, against a logical subscriber", "connect", cell("changed", 2), cell("changed", 1)),
            times("commit until visible, against the commit alone", "connect", cell("p50", 2), cell("p50", 1)),
            Row(
                "commit until a sink writes it back",
                "connect",
                [Figure(cell("from an up", 2, "p50 #"), " ms"), None, None],
            ),
        ],
    ),
    compared(
        "standbys",
        "PostgreSQL",
        [
            standbys("INSERT, 1 client, leader", r"INSERT, 1 client\(s\) at the leader"),
            standbys("INSERT, 63 clients, spread", r"INSERT, 63 client\(s\) spread"),
            standbys("pgbench, 18 clients, leader", r"pgbench, 18 client\(s\) at the leader"),
            standbys("pgbench, 18 clients, spread", r"pgbench, 18 client\(s\) spread"),
            standbys("lookup, 1 client, leader", r"lookup, 1 client\(s\) at the leader"),
            standbys("lookups, 63 clients, spread", r"lookup, 63 client\(s\) spread"),
        ],
    ),
    compared(
        "etcd",
        "etcd",
        [
            etcd("write, 1 client", "durable write", 1),
            etcd("writes, 64 clients", "durable write", 64),
            etcd("linearizable reads, 64 clients", "linearizable read", 64),
            times("pause after `kill -9` of the leader", "etcd", phrase(r"clusterd \[#"), phrase(r"etcd \[#"), " s"),
        ],
    ),
    compared(
        "slow network",
        "etcd",
        [
            slow_write("1 client, leader", "20 ms", "the leader", 1),
            slow_write("1 client, follower", "20 ms", "a follower", 1),
            slow_write("64 clients, leader", "20 ms", "the leader", 64),
            slow_write("64 clients, leader, 2 % loss", "20 ms, 2 % loss", "the leader", 64),
            slow_write("64 clients, follower, 2 % loss", "20 ms, 2 % loss", "a follower", 64),
        ],
    ),
]


@dataclass(frozen=True)
class Headline:
    """A ratio in the README and its chart."""

    label: str
    peer: str
    key: str
    column: int = 2


HEADLINES = [
    Headline("UPDATE until a view shows it", "PostgreSQL's REFRESH", "transactions: UPDATE, until a view shows it"),
    Headline("Nexmark in batches, engine only", "Feldera", "nexmark: geometric mean", 1),
    Headline("TPC-H at scale 0.1, no views", "PostgreSQL", "queries: TPC-H, geometric mean", 0),
    Headline("lookups in a view, 128 clients", "PostgreSQL", "transactions: prepared lookups, 128 clients"),
    Headline("pgbench, one node", "PostgreSQL", "transactions: pgbench, scale 10"),
    Headline("pgbench, three nodes 1 ms apart", "replicated PostgreSQL", "standbys: pgbench, 18 clients, spread"),
    Headline("writes, three nodes on loopback", "etcd", "etcd: writes, 64 clients"),
]
