"""The 22 queries of TPC-H, each for Data and as SQL for DuckDB.

They are derived from the specification of the Transaction Processing Performance Council. Some parameters differ from
its examples, so that every query has rows at a small scale. Each query for Data has the columns of its SQL, in order.
"""

from collections.abc import Callable
from datetime import date
from pathlib import Path

from mobula import data
from mobula.data import Dataset
from mobula.data.aggregate import Count, CountDistinct, Max, Mean, Min, Sum
from mobula.data.expressions import Expr, col, lit, when

TABLES = ("customer", "lineitem", "nation", "orders", "part", "partsupp", "region", "supplier")


class Tables:
    """Reads each table of a folder as an attribute."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def __getattr__(self, name: str) -> Dataset:
        return data.read_parquet(self._folder / f"{name}.parquet")


Query = Callable[[Tables], Dataset]
QUERIES: dict[str, tuple[Query, str]] = {}

REVENUE = col("l_extendedprice") * (1 - col("l_discount"))
REVENUE_SQL = "l_extendedprice * (1 - l_discount)"


def query(sql: str) -> Callable[[Query], Query]:
    def register(function: Query) -> Query:
        QUERIES[function.__name__] = function, sql.replace("$revenue", REVENUE_SQL)
        return function

    return register


def join(left: Dataset, right: Dataset, on: str, right_on: str, how: str = "inner") -> Dataset:
    """Joins on keys that are separated by spaces. The result has the left side's keys."""
    return left.join(right, how, on=on.split(), right_on=right_on.split())


def totals(rows: Dataset, keys: str, **sums: Expr) -> Dataset:
    grouped = rows.with_columns(sums).groupby(keys.split() or None)
    return grouped.aggregate(*(Sum(name, alias_name=name) for name in sums))


def select(rows: Dataset, names: str) -> Dataset:
    return rows.select_columns(names.split())


def ordered(rows: Dataset, keys: str) -> Dataset:
    """Sorts by keys, of which the descending ones begin with a minus."""
    return rows.sort([key.lstrip("-") for key in keys.split()], [key.startswith("-") for key in keys.split()])


def within(name: str, start: date, stop: date) -> Expr:
    return (col(name) >= start) & (col(name) < stop)


def between(name: str, least: object, most: object) -> Expr:
    return (col(name) >= least) & (col(name) <= most)


def nations_of(t: Tables, region: str) -> Dataset:
    return join(t.nation, t.region.filter(col("r_name") == region), "n_regionkey", "r_regionkey", "left_semi")


def suppliers_in(t: Tables, nation: str) -> Dataset:
    return join(t.supplier, t.nation.filter(col("n_name") == nation), "s_nationkey", "n_nationkey")


def nation_as(t: Tables, name: str) -> Dataset:
    return select(t.nation, "n_nationkey n_name").rename_columns({"n_name": name})


@query("""
    SELECT l_returnflag, l_linestatus, sum(l_quantity), sum(l_extendedprice), sum($revenue),
        sum($revenue * (1 + l_tax)), avg(l_quantity), avg(l_extendedprice), avg(l_discount), count(*)
    FROM lineitem WHERE l_shipdate <= DATE '1998-09-02' GROUP BY ALL ORDER BY 1, 2""")
def q1(t: Tables) -> Dataset:
    items = t.lineitem.filter(col("l_shipdate") <= date(1998, 9, 2))
    items = items.with_columns({"revenue": REVENUE, "charge": REVENUE * (1 + col("l_tax"))})
    sums = map(Sum, ["l_quantity", "l_extendedprice", "revenue", "charge"])
    means = map(Mean, ["l_quantity", "l_extendedprice", "l_discount"])
    return items.groupby(["l_returnflag", "l_linestatus"]).aggregate(*sums, *means, Count())


@query("""
    WITH offers AS (
        FROM partsupp JOIN supplier ON s_suppkey = ps_suppkey JOIN nation ON n_nationkey = s_nationkey
        JOIN region ON r_regionkey = n_regionkey WHERE r_name = 'EUROPE')
    SELECT s_acctbal, s_name, n_name, p_partkey, p_mfgr, s_address, s_phone, s_comment
    FROM part JOIN offers ON ps_partkey = p_partkey
    WHERE p_size = 15 AND p_type LIKE '%BRASS'
        AND ps_supplycost = (SELECT min(ps_supplycost) FROM offers WHERE ps_partkey = p_partkey)
    ORDER BY 1 DESC, 3, 2, 4 LIMIT 100""")
def q2(t: Tables) -> Dataset:
    suppliers = join(t.supplier, nations_of(t, "EUROPE"), "s_nationkey", "n_nationkey")
    parts = t.part.filter((col("p_size") == 15) & col("p_type").str.ends_with("BRASS"))
    offers = join(join(parts, t.partsupp, "p_partkey", "ps_partkey"), suppliers, "ps_suppkey", "s_suppkey")
    least = offers.groupby("p_partkey").min("ps_supplycost")
    best = join(offers, least, "p_partkey ps_supplycost", "p_partkey min(ps_supplycost)")
    best = ordered(best, "-s_acctbal n_name s_name p_partkey").limit(100)
    return select(best, "s_acctbal s_name n_name p_partkey p_mfgr s_address s_phone s_comment")


@query("""
    SELECT l_orderkey, o_orderdate, o_shippriority, sum($revenue)
    FROM customer JOIN orders ON o_custkey = c_custkey JOIN lineitem ON l_orderkey = o_orderkey
    WHERE c_mktsegment = 'BUILDING' AND o_orderdate < DATE '1995-03-15' AND l_shipdate > DATE '1995-03-15'
    GROUP BY ALL ORDER BY 4 DESC, 2 LIMIT 10""")
def q3(t: Tables) -> Dataset:
    rows = join(join(t.lineitem, t.orders, "l_orderkey", "o_orderkey"), t.customer, "o_custkey", "c_custkey")
    day = date(1995, 3, 15)
    rows = rows.filter((col("c_mktsegment") == "BUILDING") & (col("o_orderdate") < day) & (col("l_shipdate") > day))
    sums = totals(rows, "l_orderkey o_orderdate o_shippriority", revenue=REVENUE)
    return ordered(sums, "-revenue o_orderdate").limit(10)


@query("""
    SELECT o_orderpriority, count(*) FROM orders
    WHERE o_orderdate >= DATE '1993-07-01' AND o_orderdate < DATE '1993-10-01'
        AND EXISTS (FROM lineitem WHERE l_orderkey = o_orderkey AND l_commitdate < l_receiptdate)
    GROUP BY ALL ORDER BY 1""")
def q4(t: Tables) -> Dataset:
    orders = t.orders.filter(within("o_orderdate", date(1993, 7, 1), date(1993, 10, 1)))
    late = t.lineitem.filter(col("l_commitdate") < col("l_receiptdate"))
    return join(orders, late, "o_orderkey", "l_orderkey", "left_semi").groupby("o_orderpriority").count()


@query("""
    SELECT n_name, sum($revenue)
    FROM customer JOIN orders ON o_custkey = c_custkey JOIN lineitem ON l_orderkey = o_orderkey
    JOIN supplier ON s_suppkey = l_suppkey AND s_nationkey = c_nationkey
    JOIN nation ON n_nationkey = s_nationkey JOIN region ON r_regionkey = n_regionkey
    WHERE r_name = 'ASIA' AND year(o_orderdate) = 1994 GROUP BY ALL ORDER BY 2 DESC""")
def q5(t: Tables) -> Dataset:
    orders = t.orders.filter(within("o_orderdate", date(1994, 1, 1), date(1995, 1, 1)))
    rows = join(t.lineitem, join(orders, t.customer, "o_custkey", "c_custkey"), "l_orderkey", "o_orderkey")
    suppliers = join(t.supplier, nations_of(t, "ASIA"), "s_nationkey", "n_nationkey")
    rows = join(rows, suppliers, "l_suppkey c_nationkey", "s_suppkey s_nationkey")
    return ordered(totals(rows, "n_name", revenue=REVENUE), "-revenue")


@query("""
    SELECT sum(l_extendedprice * l_discount) FROM lineitem
    WHERE year(l_shipdate) = 1994 AND l_discount BETWEEN 0.05 AND 0.07 AND l_quantity < 24""")
def q6(t: Tables) -> Dataset:
    year = within("l_shipdate", date(1994, 1, 1), date(1995, 1, 1))
    items = t.lineitem.filter(year & between("l_discount", 0.05, 0.07) & (col("l_quantity") < 24))
    return totals(items, "", revenue=col("l_extendedprice") * col("l_discount"))


@query("""
    SELECT seller.n_name, buyer.n_name, year(l_shipdate), sum($revenue)
    FROM lineitem JOIN supplier ON s_suppkey = l_suppkey JOIN orders ON o_orderkey = l_orderkey
    JOIN customer ON c_custkey = o_custkey
    JOIN nation seller ON seller.n_nationkey = s_nationkey JOIN nation buyer ON buyer.n_nationkey = c_nationkey
    WHERE seller.n_name || buyer.n_name IN ('FRANCEGERMANY', 'GERMANYFRANCE') AND year(l_shipdate) IN (1995, 1996)
    GROUP BY ALL ORDER BY 1, 2, 3""")
def q7(t: Tables) -> Dataset:
    sellers = join(t.supplier, nation_as(t, "seller"), "s_nationkey", "n_nationkey")
    buyers = join(t.customer, nation_as(t, "buyer"), "c_nationkey", "n_nationkey")
    items = t.lineitem.filter(between("l_shipdate", date(1995, 1, 1), date(1996, 12, 31)))
    orders = join(t.orders, buyers, "o_custkey", "c_custkey")
    rows = join(join(items, sellers, "l_suppkey", "s_suppkey"), orders, "l_orderkey", "o_orderkey")
    seller, buyer = col("seller"), col("buyer")
    rows = rows.filter(((seller == "FRANCE") & (buyer == "GERMANY")) | ((seller == "GERMANY") & (buyer == "FRANCE")))
    return totals(rows.with_column("year", col("l_shipdate").dt.year()), "seller buyer year", revenue=REVENUE)


@query("""
    SELECT year(o_orderdate), sum(CASE WHEN seller.n_name = 'PERU' THEN $revenue ELSE 0 END) / sum($revenue)
    FROM lineitem JOIN part ON p_partkey = l_partkey JOIN supplier ON s_suppkey = l_suppkey
    JOIN orders ON o_orderkey = l_orderkey JOIN customer ON c_custkey = o_custkey
    JOIN nation seller ON seller.n_nationkey = s_nationkey JOIN nation buyer ON buyer.n_nationkey = c_nationkey
    JOIN region ON r_regionkey = buyer.n_regionkey
    WHERE r_name = 'AMERICA' AND year(o_orderdate) IN (1995, 1996) AND p_type = 'ECONOMY ANODIZED STEEL'
    GROUP BY ALL ORDER BY 1""")
def q8(t: Tables) -> Dataset:
    buyers = join(t.customer, nations_of(t, "AMERICA"), "c_nationkey", "n_nationkey")
    orders = t.orders.filter(between("o_orderdate", date(1995, 1, 1), date(1996, 12, 31)))
    rows = join(t.lineitem, t.part.filter(col("p_type") == "ECONOMY ANODIZED STEEL"), "l_partkey", "p_partkey")
    rows = join(rows, join(orders, buyers, "o_custkey", "c_custkey"), "l_orderkey", "o_orderkey")
    rows = join(rows, join(t.supplier, nation_as(t, "seller"), "s_nationkey", "n_nationkey"), "l_suppkey", "s_suppkey")
    own = when(col("seller") == "PERU").then(REVENUE).otherwise(0)
    sums = totals(rows.with_column("year", col("o_orderdate").dt.year()), "year", own=own, revenue=REVENUE)
    return select(sums.with_column("share", col("own") / col("revenue")), "year share")


@query("""
    SELECT n_name, year(o_orderdate), sum($revenue - ps_supplycost * l_quantity)
    FROM lineitem JOIN part ON p_partkey = l_partkey JOIN supplier ON s_suppkey = l_suppkey
    JOIN partsupp ON ps_partkey = l_partkey AND ps_suppkey = l_suppkey
    JOIN orders ON o_orderkey = l_orderkey JOIN nation ON n_nationkey = s_nationkey
    WHERE p_name LIKE '%green%' GROUP BY ALL ORDER BY 1, 2 DESC""")
def q9(t: Tables) -> Dataset:
    rows = join(t.lineitem, t.part.filter(col("p_name").str.contains("green")), "l_partkey", "p_partkey")
    rows = join(rows, t.partsupp, "l_partkey l_suppkey", "ps_partkey ps_suppkey")
    rows = join(rows, join(t.supplier, t.nation, "s_nationkey", "n_nationkey"), "l_suppkey", "s_suppkey")
    rows = join(rows, t.orders, "l_orderkey", "o_orderkey").with_column("year", col("o_orderdate").dt.year())
    profit = REVENUE - col("ps_supplycost") * col("l_quantity")
    return ordered(totals(rows, "n_name year", profit=profit), "n_name -year")


@query("""
    SELECT c_custkey, c_name, c_acctbal, n_name, c_address, c_phone, c_comment, sum($revenue)
    FROM customer JOIN orders ON o_custkey = c_custkey JOIN lineitem ON l_orderkey = o_orderkey
    JOIN nation ON n_nationkey = c_nationkey
    WHERE o_orderdate >= DATE '1993-10-01' AND o_orderdate < DATE '1994-01-01' AND l_returnflag = 'R'
    GROUP BY ALL ORDER BY 8 DESC LIMIT 20""")
def q10(t: Tables) -> Dataset:
    customers = join(t.customer, t.nation, "c_nationkey", "n_nationkey")
    rows = join(join(customers, t.orders, "c_custkey", "o_custkey"), t.lineitem, "o_orderkey", "l_orderkey")
    rows = rows.filter(within("o_orderdate", date(1993, 10, 1), date(1994, 1, 1)) & (col("l_returnflag") == "R"))
    sums = totals(rows, "c_custkey c_name c_acctbal n_name c_address c_phone c_comment", revenue=REVENUE)
    return ordered(sums, "-revenue").limit(20)


@query("""
    WITH stock AS (
        SELECT ps_partkey, ps_supplycost * ps_availqty AS worth
        FROM partsupp JOIN supplier ON s_suppkey = ps_suppkey JOIN nation ON n_nationkey = s_nationkey
        WHERE n_name = 'GERMANY')
    SELECT ps_partkey, sum(worth) FROM stock GROUP BY 1 HAVING sum(worth) > (SELECT sum(worth) * 0.005 FROM stock)
    ORDER BY 2 DESC""")
def q11(t: Tables) -> Dataset:
    stock = join(t.partsupp, suppliers_in(t, "GERMANY"), "ps_suppkey", "s_suppkey")
    sums = totals(stock, "ps_partkey", worth=col("ps_supplycost") * col("ps_availqty")).materialize()
    return ordered(sums.filter(col("worth") > lit(sums.sum("worth")) * 0.005), "-worth")


@query("""
    SELECT l_shipmode, count(*) FILTER (o_orderpriority IN ('1-URGENT', '2-HIGH')),
        count(*) FILTER (o_orderpriority NOT IN ('1-URGENT', '2-HIGH'))
    FROM orders JOIN lineitem ON l_orderkey = o_orderkey
    WHERE l_shipmode IN ('MAIL', 'SHIP') AND l_commitdate < l_receiptdate AND l_shipdate < l_commitdate
        AND year(l_receiptdate) = 1994
    GROUP BY ALL ORDER BY 1""")
def q12(t: Tables) -> Dataset:
    items = t.lineitem.filter(
        col("l_shipmode").is_in(["MAIL", "SHIP"])
        & (col("l_commitdate") < col("l_receiptdate"))
        & (col("l_shipdate") < col("l_commitdate"))
        & within("l_receiptdate", date(1994, 1, 1), date(1995, 1, 1))
    )
    high = when(col("o_orderpriority").is_in(["1-URGENT", "2-HIGH"])).then(1).otherwise(0)
    return totals(join(items, t.orders, "l_orderkey", "o_orderkey"), "l_shipmode", high=high, low=1 - high)


@query("""
    SELECT n, count(*) FROM (
        SELECT c_custkey, count(o_orderkey) AS n
        FROM customer LEFT JOIN orders ON o_custkey = c_custkey AND o_comment NOT LIKE '%special%requests%' GROUP BY 1)
    GROUP BY 1 ORDER BY 2 DESC, 1 DESC""")
def q13(t: Tables) -> Dataset:
    counts = t.orders.filter(~col("o_comment").str.match("%special%requests%")).groupby("o_custkey").count()
    rows = join(t.customer, counts, "c_custkey", "o_custkey", "left_outer")
    return ordered(rows.with_column("n", col("count()").fill_null(0)).groupby("n").count(), "-count() -n")


@query("""
    SELECT 100.00 * sum(CASE WHEN p_type LIKE 'PROMO%' THEN $revenue ELSE 0 END) / sum($revenue)
    FROM lineitem JOIN part ON p_partkey = l_partkey
    WHERE l_shipdate >= DATE '1995-09-01' AND l_shipdate < DATE '1995-10-01'""")
def q14(t: Tables) -> Dataset:
    items = t.lineitem.filter(within("l_shipdate", date(1995, 9, 1), date(1995, 10, 1)))
    promoted = when(col("p_type").str.starts_with("PROMO")).then(REVENUE).otherwise(0)
    sums = totals(join(items, t.part, "l_partkey", "p_partkey"), "", promoted=promoted, revenue=REVENUE)
    return select(sums.with_column("percent", 100 * col("promoted") / col("revenue")), "percent")


@query("""
    WITH sales AS (
        SELECT l_suppkey, sum($revenue) AS revenue FROM lineitem
        WHERE l_shipdate >= DATE '1996-01-01' AND l_shipdate < DATE '1996-04-01' GROUP BY 1)
    SELECT s_suppkey, s_name, s_address, s_phone, revenue FROM supplier JOIN sales ON l_suppkey = s_suppkey
    WHERE revenue = (SELECT max(revenue) FROM sales) ORDER BY 1""")
def q15(t: Tables) -> Dataset:
    items = t.lineitem.filter(within("l_shipdate", date(1996, 1, 1), date(1996, 4, 1)))
    sales = totals(items, "l_suppkey", revenue=REVENUE).materialize()
    best = join(t.supplier, sales.filter(col("revenue") == sales.max("revenue")), "s_suppkey", "l_suppkey")
    return select(best, "s_suppkey s_name s_address s_phone revenue")


@query("""
    SELECT p_brand, p_type, p_size, count(DISTINCT ps_suppkey) FROM partsupp JOIN part ON p_partkey = ps_partkey
    WHERE p_brand <> 'Brand#45' AND p_type NOT LIKE 'MEDIUM POLISHED%' AND p_size IN (49, 14, 23, 45, 19, 3, 36, 9)
        AND ps_suppkey NOT IN (SELECT s_suppkey FROM supplier WHERE s_comment LIKE '%Customer%Complaints%')
    GROUP BY ALL ORDER BY 4 DESC, 1, 2, 3""")
def q16(t: Tables) -> Dataset:
    parts = t.part.filter(
        (col("p_brand") != "Brand#45")
        & ~col("p_type").str.starts_with("MEDIUM POLISHED")
        & col("p_size").is_in([49, 14, 23, 45, 19, 3, 36, 9])
    )
    criticized = t.supplier.filter(col("s_comment").str.match("%Customer%Complaints%"))
    offers = join(t.partsupp, criticized, "ps_suppkey", "s_suppkey", "left_anti")
    grouped = join(offers, parts, "ps_partkey", "p_partkey").groupby(["p_brand", "p_type", "p_size"])
    return ordered(grouped.aggregate(CountDistinct("ps_suppkey", alias_name="n")), "-n p_brand p_type p_size")


@query("""
    SELECT sum(l_extendedprice) / 7.0 FROM lineitem JOIN part ON p_partkey = l_partkey
    WHERE p_brand = 'Brand#23' AND p_container = 'LG BOX'
        AND l_quantity < (SELECT 0.2 * avg(l_quantity) FROM lineitem WHERE l_partkey = p_partkey)""")
def q17(t: Tables) -> Dataset:
    parts = t.part.filter((col("p_brand") == "Brand#23") & (col("p_container") == "LG BOX"))
    items = join(t.lineitem, parts, "l_partkey", "p_partkey")
    rows = join(items, items.groupby("l_partkey").mean("l_quantity"), "l_partkey", "l_partkey")
    sums = totals(rows.filter(col("l_quantity") < 0.2 * col("mean(l_quantity)")), "", price=col("l_extendedprice"))
    return sums.with_column("price", col("price") / 7.0)


@query("""
    SELECT c_name, c_custkey, o_orderkey, o_orderdate, o_totalprice, sum(l_quantity)
    FROM customer JOIN orders ON o_custkey = c_custkey JOIN lineitem ON l_orderkey = o_orderkey
    GROUP BY ALL HAVING sum(l_quantity) > 250 ORDER BY 5 DESC, 4 LIMIT 100""")
def q18(t: Tables) -> Dataset:
    large = totals(t.lineitem, "l_orderkey", units=col("l_quantity")).filter(col("units") > 250)
    rows = join(t.customer, join(t.orders, large, "o_orderkey", "l_orderkey"), "c_custkey", "o_custkey")
    rows = ordered(rows, "-o_totalprice o_orderdate").limit(100)
    return select(rows, "c_name c_custkey o_orderkey o_orderdate o_totalprice units")


@query("""
    SELECT sum($revenue) FROM lineitem JOIN part ON p_partkey = l_partkey
    WHERE l_shipmode IN ('AIR', 'AIR REG') AND l_shipinstruct = 'DELIVER IN PERSON' AND (
        p_brand = 'Brand#12' AND p_container IN ('SM CASE', 'SM BOX', 'SM PACK', 'SM PKG')
            AND l_quantity BETWEEN 1 AND 11 AND p_size BETWEEN 1 AND 5
        OR p_brand = 'Brand#23' AND p_container IN ('MED BAG', 'MED BOX', 'MED PKG', 'MED PACK')
            AND l_quantity BETWEEN 10 AND 20 AND p_size BETWEEN 1 AND 10
        OR p_brand = 'Brand#34' AND p_container IN ('LG CASE', 'LG BOX', 'LG PACK', 'LG PKG')
            AND l_quantity BETWEEN 20 AND 30 AND p_size BETWEEN 1 AND 15)""")
def q19(t: Tables) -> Dataset:
    def offer(brand: int, size: str, containers: str, units: int, size_max: int) -> Expr:
        is_packed = col("p_container").is_in([f"{size} {each}" for each in containers.split()])
        is_sized = between("l_quantity", units, units + 10) & between("p_size", 1, size_max)
        return (col("p_brand") == f"Brand#{brand}") & is_packed & is_sized

    is_flown = col("l_shipmode").is_in(["AIR", "AIR REG"]) & (col("l_shipinstruct") == "DELIVER IN PERSON")
    is_offered = (
        offer(12, "SM", "CASE BOX PACK PKG", 1, 5)
        | offer(23, "MED", "BAG BOX PKG PACK", 10, 10)
        | offer(34, "LG", "CASE BOX PACK PKG", 20, 15)
    )
    return totals(join(t.lineitem, t.part, "l_partkey", "p_partkey").filter(is_flown & is_offered), "", revenue=REVENUE)


@query("""
    SELECT s_name, s_address FROM supplier JOIN nation ON n_nationkey = s_nationkey
    WHERE n_name = 'CANADA' AND s_suppkey IN (
        SELECT ps_suppkey FROM partsupp JOIN part ON p_partkey = ps_partkey
        WHERE p_name LIKE 'forest%' AND ps_availqty > (
            SELECT 0.5 * sum(l_quantity) FROM lineitem
            WHERE l_partkey = ps_partkey AND l_suppkey = ps_suppkey AND year(l_shipdate) = 1994))
    ORDER BY 1""")
def q20(t: Tables) -> Dataset:
    items = t.lineitem.filter(within("l_shipdate", date(1994, 1, 1), date(1995, 1, 1)))
    sold = totals(items, "l_partkey l_suppkey", units=col("l_quantity"))
    offers = join(t.partsupp, t.part.filter(col("p_name").str.starts_with("forest")), "ps_partkey", "p_partkey")
    offers = join(offers, sold, "ps_partkey ps_suppkey", "l_partkey l_suppkey")
    overstocked = select(offers.filter(col("ps_availqty") > 0.5 * col("units")), "ps_suppkey").distinct()
    suppliers = join(suppliers_in(t, "CANADA"), overstocked, "s_suppkey", "ps_suppkey")
    return select(ordered(suppliers, "s_name"), "s_name s_address")


@query("""
    SELECT s_name, count(*)
    FROM lineitem own JOIN supplier ON s_suppkey = l_suppkey JOIN orders ON o_orderkey = l_orderkey
    JOIN nation ON n_nationkey = s_nationkey
    WHERE o_orderstatus = 'F' AND l_receiptdate > l_commitdate AND n_name = 'SAUDI ARABIA'
        AND EXISTS (FROM lineitem WHERE l_orderkey = own.l_orderkey AND l_suppkey <> own.l_suppkey)
        AND NOT EXISTS (
            FROM lineitem
            WHERE l_orderkey = own.l_orderkey AND l_suppkey <> own.l_suppkey AND l_receiptdate > l_commitdate)
    GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 100""")
def q21(t: Tables) -> Dataset:
    is_late = col("l_receiptdate") > col("l_commitdate")
    by_order = t.lineitem.with_column("late", when(is_late).then(col("l_suppkey"))).groupby("l_orderkey")
    counts = by_order.aggregate(CountDistinct("l_suppkey", alias_name="all"), Min("late"), Max("late"))
    delayed_by_one = counts.filter((col("all") > 1) & (col("min(late)") == col("max(late)")))
    rows = join(t.lineitem.filter(is_late), suppliers_in(t, "SAUDI ARABIA"), "l_suppkey", "s_suppkey")
    rows = join(rows, t.orders.filter(col("o_orderstatus") == "F"), "l_orderkey", "o_orderkey")
    rows = join(rows, delayed_by_one, "l_orderkey", "l_orderkey")
    return ordered(rows.groupby("s_name").count(), "-count() s_name").limit(100)


@query("""
    WITH chosen AS (FROM customer WHERE c_phone[:2] IN ('13', '31', '23', '29', '30', '18', '17'))
    SELECT c_phone[:2], count(*), sum(c_acctbal) FROM chosen
    WHERE c_acctbal > (SELECT avg(c_acctbal) FROM chosen WHERE c_acctbal > 0.00)
        AND NOT EXISTS (FROM orders WHERE o_custkey = c_custkey)
    GROUP BY 1 ORDER BY 1""")
def q22(t: Tables) -> Dataset:
    customers = t.customer.with_column("code", col("c_phone").str.slice(0, 2))
    chosen = customers.filter(col("code").is_in(["13", "31", "23", "29", "30", "18", "17"]))
    rich = chosen.filter(col("c_acctbal") > chosen.filter(col("c_acctbal") > 0.00).mean("c_acctbal"))
    idle = join(rich, t.orders, "c_custkey", "o_custkey", "left_anti")
    return idle.groupby("code").aggregate(Count(), Sum("c_acctbal"))
