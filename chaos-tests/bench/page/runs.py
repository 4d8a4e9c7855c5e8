"""The benchmarks of the page, each with its command."""

import dataclasses
from collections.abc import Callable
from pathlib import Path

import tables
from systems import BIN

CLUSTER = "chaos-tests/bench/cluster/main.py"
COMPARE = "chaos-tests/bench/cluster/compare.py"
OVERLOAD = "chaos-tests/bench/cluster/overload.py"
DURABLE = "chaos-tests/bench/cluster/durable.py"
LARGE = "chaos-tests/bench/large"


@dataclasses.dataclass
class Run:
    # Also the name of its section on the page.
    name: str
    command: list[object]
    to_markdown: Callable[[str], str] = tables.whole


def words(text: str, *more: object) -> list[object]:
    return [*text.split(), *more]


def proxy(shapes: str, contenders: str) -> list[object]:
    chosen = [f"--shape={it}" for it in shapes.split()] + [f"--contender={it}" for it in contenders.split()]
    return [BIN / "codis-drill", "bench", "--output=markdown", "--rounds=7", *chosen]


def of_page(released: Path, plot: Path) -> list[Run]:
    size = "--groups 200 --proxies 2 --holders 100 --server-hz 1 --parts idle kills --without-cluster"
    backups = "--size 1GB --rows create pause follow restore"
    return [
        Run("failover", words(f"{CLUSTER} --groups 3 --parts kills hosts --with-sentinel --plot", plot)),
        Run("durable", words(DURABLE)),
        Run("compared", words(f"{COMPARE} --rounds 15", released, "cluster"), tables.compared),
        Run("30-groups", words(f"{CLUSTER} --groups 30 --parts idle requests kills")),
        Run("200-groups", words(f"{CLUSTER} {size}")),
        Run("proxy", proxy("get-1 get-16 get-64 set-16 mget-10", "ours ours-2 twemproxy haproxy direct"), tables.proxy),
        Run("tls", proxy("get-1 set-1 get-16 get-4k", "ours ours-tls haproxy-tls"), tables.tls),
        Run("clients", proxy("idle subscribed blocked", "ours ours-tls"), tables.clients),
        Run("confirmed", proxy("confirmed-1 confirmed-16", "confirmed-get confirmed-set"), tables.confirmed),
        Run("overload", words(OVERLOAD, released), tables.overload),
        Run("write-modes", words("proxy/benches/write-acks --rounds 5 --kills 3"), tables.write_modes),
        Run("import", words("admin/benches/import 1000000"), tables.imported),
        Run("large", words(f"{LARGE}/main.py --size 1GB --servers redis-server --bin", BIN), tables.large),
        Run("backups", words(f"{LARGE}/backups.py {backups} --released", released)),
        Run("migration", words("cargo bench --profile quick -p codis-dashboard --bench moves -- --rounds 3"), tables.moves),
    ]
