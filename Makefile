# Thin names over cargo, scripts/ and codis-drill.

DRILL = target/release/codis-drill
# The compiler is a few percent faster with huge pages that its threads share and keep.
HUGE_PAGES = MALLOC_CONF=thp:always,metadata_thp:always,narenas:1,dirty_decay_ms:-1

PREFIX ?= /usr/local
kills: SEEDS ?= $(shell seq 20)
backups: SEEDS ?= $(shell seq 50)
caches: SEEDS ?= $(shell seq 21)
properties: SEEDS ?= $(shell shuf --input-range 2-999999999 --head-count 20)
linearizable: SEEDS ?= 1-200
power-cuts: SEEDS ?= 1-20
power-cuts: JOBS ?= 4
soak: DURATION ?= 30m
# What `make test-long` runs; each part is a target too.
PARTS ?= fresh audit test-slow properties sim-long model-long lintian old-hosts upgrade versions backups caches failovers applications crashes kills drills power-cuts sites soak linearizable drill-hosts containers
# The last release.
RELEASED = d04e40da

# `--version` of release builds names the commit. Test builds omit it: each commit would rebuild them.
build packages bench-dashboard bench-slots: export CODIS_BUILD_COMMIT = $(shell scripts/package commit)

.PHONY: help help-all docs setup build build-dev packages image chart containers release install up drill drill-hosts bench bench-page bench-quick bench-cluster bench-compare bench-durable bench-overload bench-size bench-large bench-backups bench-dashboard bench-slots quorums sim check test test-all test-rest fresh audit backups caches failovers lint parts test-long test-slow properties sim-long model-long lintian old-hosts upgrade versions applications drills power-cuts sites soak linearizable crashes kills fmt

define HELP
Common targets:
  make up               start the six-host cluster on 127.0.10.20 - 127.0.10.25; Ctrl-C stops it
  make drill            kill a master under load: timeline, errors, lost writes, PASS or FAIL
  make test             run the short suite, which shares the packages and the build of `make up`
  make check            quick checks while you edit: format, lints, unit tests, tests of the pure crates
  make build            build the optimised programs in target/release
  make packages         build .deb files, RPMs and a tarball in target/packages, for glibc 2.17 and newer
  make docs             build the manual as a site with a search, in target/docs

Before you submit a change:
  make fmt              format the code
  make test-all         run `make test`, rustfmt, clippy and all other tests that a change must pass; some need root
  make lint             check the documentation, the site, scripts, workflows, playbooks and packages
endef

define HELP_REST
Development:
  make test-rest        run `make test-all` without `make test`
  make sim              simulate failovers and slot migrations under random faults
  make chart            check the templates and the roles of the Helm chart at an API server; needs root
  make build-dev        build the unoptimised programs of `make up` in target/debug
  make setup            install what `make test-all` needs; each target also installs what it needs

Packaging:
  make image            build the container image in target/containers; needs root
  make install          install what `make build` built below DESTDIR, for PREFIX (/usr/local)
  make release          with TAG=v1.2.3: check the tag and the changelog, and build the files of that release

Benchmarks:
  make bench            measure the cost of a request: the proxy against twemproxy, haproxy and a direct connection
  make bench-quick      the same in two minutes, less exact
  make bench-page       measure all figures of docs/reference/benchmarks.md; it continues after an interruption
  make bench-cluster    measure failovers and CPU time beside Redis Cluster, with 3 and 30 groups
  make bench-compare    compare CPU time and pauses with the last release and Redis Cluster, in alternating rounds
  make bench-durable    measure the defaults beside one Redis that syncs each write; OPTIONS=--quick takes two minutes
  make bench-overload   measure how a hot key and a batch delay other clients, beside one Redis and twemproxy
  make bench-size       measure 200 groups with 100 simulated proxies
  make bench-large      measure how long a group of 3 GB under load has one copy after a fault
  make bench-backups    measure the backups and the restore of a group of 3 GB, and of a day in S3
  make bench-dashboard  measure the cost of a dashboard with 400 servers and 100 proxies
  make bench-slots      measure a migration of 512 slots between two servers under load
  make quorums          compare the failover times of codis-sentinel and Redis Sentinel, and test mixed quorums

Long tests, which take hours together:
  make test-long        run all of the following; PARTS="upgrade kills" selects some
  make fresh            run the commands of the README on a minimal Debian 12; needs root
  make audit            check the advisories, licences and sources of the dependencies; needs the internet
  make test-slow        run the slowest integration tests, such as the playbooks on six booted systems
  make properties       run the property tests with 20 new seeds, or SEEDS="1 2"
  make sim-long         simulate 20,000 seeds, and search for the fault without each safeguard
  make model-long       check the safety rules of the sentinel exhaustively, in the large bounds
  make lintian          build the packages, and check them with lintian
  make old-hosts        run the packaged programs on glibc 2.17, and install and remove the RPMs; needs root
  make upgrade          test a rolling upgrade from the last release under load
  make versions         import and move all data types between Redis 6.2, 7.0, 8 and Valkey 9
  make backups          test backups and restores under faults, in folders and in S3
  make caches           migrate a full cache under each eviction policy, with a failover
  make failovers        count the errors of writes in flight, and check that none runs twice
  make applications     run Celery, BullMQ, Sidekiq and others through a failover and migrations
  make crashes          kill a dashboard at each store write while sentinels are added, removed and promote a replica
  make kills            move all slots there and back under checked clients, and kill each kind of process, 20 times
  make drills           run each single fault and each combination of faults, random ones, crash loops, old disks and spares; needs root
  make power-cuts       cut the power under 20 seeds with Redis 7.0, Redis 8 and Valkey, or SEEDS="1 2"; needs root
  make sites            measure a standby site 30 ms away, work beside it, switch to it, and take over after 20 losses; needs root
  make soak             check that groups stay redundant under a hard load for 30 minutes, or DURATION=2h; needs root
  make linearizable     check that confirmed reads are linearizable under 200 seeds of faults, or SEEDS="1 2"; needs root
  make drill-hosts      run the playbooks on six systems that boot on this machine, and break them; needs root
  make containers       run the compose file and the Helm chart under checked clients; needs root
endef

help:
	@:$(info $(HELP))
	@printf '\n%s\n' '`make help-all` also lists the benchmarks, the long tests and the other targets.'

help-all:
	@:$(info $(HELP))$(info )$(info $(HELP_REST))

setup:
	@scripts/setup

build:
	@scripts/setup run
	@$(HUGE_PAGES) scripts/build

packages:
	@scripts/setup packages
	@$(HUGE_PAGES) scripts/build-portable
	@BIN="$${CARGO_TARGET_DIR:-target}/portable/release" scripts/package all

docs:
	@scripts/setup docs
	@scripts/docs

image: build
	@scripts/setup image
	@containers/image

release:
	@scripts/release-notes '$(TAG)' >/dev/null
	@[ "v$$(scripts/package version)" = '$(TAG)' ] || \
		{ echo 'release: check out the tag $(TAG), without uncommitted changes' >&2; exit 1; }
	@$(MAKE) packages
	@scripts/release-notes '$(TAG)' >target/packages/NOTES.md
	@cd target/packages && sha256sum *.deb *.rpm *.tar.gz >SHA256SUMS

install:
	@DESTDIR='$(DESTDIR)' PREFIX='$(PREFIX)' scripts/package install

build-dev:
	@scripts/setup run
	@$(HUGE_PAGES) scripts/build-dev
	@echo 'These programs are not optimised and contain fault points for tests. For production, use `make build`.' >&2

up: build-dev
	@exec target/debug/codis-drill up

drill: build-dev
	@exec target/debug/codis-drill run kill-master

bench: build
	@scripts/setup bench
	@exec $(DRILL) bench

bench-quick: build
	@scripts/setup bench
	@exec $(DRILL) bench --quick

bench-page: build
	@scripts/setup figures
	@old=$$(scripts/build-release $(RELEASED)) && chaos-tests/bench/page/main.py --released "$$old" $(OPTIONS)

bench-cluster: build setup
	@chaos-tests/bench/cluster/main.py $(OPTIONS)

bench-compare: build setup
	@old=$$(scripts/build-release $(RELEASED)) && chaos-tests/bench/cluster/compare.py "$$old" cluster $(OPTIONS)

bench-durable: build setup
	@chaos-tests/bench/cluster/durable.py $(OPTIONS)

bench-overload: build
	@scripts/setup figures
	@old=$$(scripts/build-release $(RELEASED)) && chaos-tests/bench/cluster/overload.py "$$old" $(OPTIONS)

bench-size: build setup
	@chaos-tests/bench/cluster/main.py --groups 200 --proxies 2 --holders 100 --server-hz 1 \
		--parts idle kills --without-cluster $(OPTIONS)

bench-large: build setup
	@chaos-tests/bench/large/main.py $(OPTIONS)

bench-backups: build setup
	@scripts/setup backups
	@old=$$(scripts/build-release $(RELEASED)) && chaos-tests/bench/large/backups.py --released "$$old" $(OPTIONS)

bench-dashboard:
	@scripts/setup run
	@cargo bench -p codis-dashboard --bench scale -- $(OPTIONS)

bench-slots: build
	@cargo bench -p codis-dashboard --bench moves -- $(OPTIONS)

drill-hosts: build
	@scripts/setup hosts
	@playbooks/test

quorums: build setup
	@$(DRILL) sentinels times
	@$(DRILL) sentinels mixed
	@$(DRILL) sentinels rolling
	@$(DRILL) sentinels scale
	@$(DRILL) sentinels storm

sim:
	@scripts/setup run
	@cargo run --profile quick -p codis-sim --bin sim -- run

check:
	@scripts/setup check
	@cargo fmt --all --check
	@cargo clippy --workspace --all-targets -- -D warnings
	@scripts/test-run --quick

test:
	@scripts/setup run
	@$(HUGE_PAGES) scripts/test

# The set-up comes first, because it may ask for a password.
test-all: setup
	@CODIS_TEST_BUILD=rest $(MAKE) --no-print-directory test
	@$(MAKE) --no-print-directory test-rest

test-rest: setup
	@scripts/test-rest

lint: setup
	@scripts/test-run --lint

# For the nightly workflow.
parts:
	@echo $(PARTS)

# One part at a time, because their timing depends on idle processors. A failure stops no other part.
test-long:
	@failed=; for part in $(PARTS); do $(MAKE) $$part || failed="$$failed $$part"; done; \
		[ -z "$$failed" ] || { echo "test-long: failed:$$failed" >&2; exit 1; }

fresh:
	@scripts/fresh

audit:
	@scripts/setup audit
	@scripts/audit $(CHECKS)

test-slow: setup
	@scripts/test-run --slow

properties: setup
	@for seed in $(SEEDS); do echo "seed $$seed"; PROPTEST_RNG_SEED=$$seed scripts/test-run --quick || exit; done

sim-long:
	@scripts/setup check
	@cargo run --profile quick -p codis-sim --bin sim -- run --seeds 20000
	@cargo run --profile quick -p codis-sim --bin sim -- run --seeds 20000 --world in-sync
	@cargo run --profile quick -p codis-sim --bin sim -- run --seeds 10000 --profile orders
	@cargo run --profile quick -p codis-sim --bin sim -- run --seeds 10000 --profile durable
	@cargo run --profile quick -p codis-sim --bin sim -- run --seeds 10000 --profile snapshots
	@scripts/test-run --ignored ::a_search_finds

model-long: setup
	@scripts/test-run --ignored codis-model::

lintian: packages setup
	@lintian --allow-root --display-level '>=error' --fail-on error target/packages/*.deb

old-hosts: packages setup
	@packages/test-glibc
	@packages/test rpm

chart:
	@scripts/setup containers
	@containers/test --stacks api api-oldest

containers: image
	@scripts/setup containers
	@containers/test

upgrade: build setup
	@old=$$(scripts/build-release $(RELEASED)) && CODIS_RELEASED_BIN="$$old" \
		CODIS_TEST_BIN='$(CURDIR)/target/release' scripts/test-run --ignored released::upgrade:: released::backups::

versions: setup
	@scripts/test-run --ignored import::versions:: rights::the_shipped_rights_suffice_on_other_versions

backups:
	@scripts/setup backups
	@scripts/test-run --ignored backup::all_types backup::hazards:: backup::kills:: backup::faults::a_follower backup::following:: backup::newer:: backup::s3::
	@for seed in $(SEEDS); do CODIS_TEST_SEEDS=$$seed scripts/test-run --ignored backup::faults::each_ || exit; done

caches: setup
	@for seed in $(SEEDS); do CODIS_TEST_SEEDS=$$seed scripts/test-run --ignored caches::drill:: || exit; done

failovers: setup
	@for part in kills:200 silent_masters:30 hazards:40; do \
		CODIS_TEST_SEEDS=1-$${part#*:} scripts/test-run --ignored in_flight::series::$${part%:*} || exit; done

applications: build
	@scripts/setup applications
	@chaos-tests/tests/applications/run pinned
	@chaos-tests/tests/applications/run sharded
	@chaos-tests/tests/applications/run unsharded
	@chaos-tests/tests/applications/run sentinel

drills: build setup
	@$(DRILL) run redundancy --times 3 --jobs 4
	@$(DRILL) run late-orders --times 3 --jobs 4
	@$(DRILL) run packet-loss
	@$(DRILL) run sick --jobs 3
	@$(DRILL) run reboot --seed 1-50 --jobs 4
	@$(DRILL) run combinations --times 5 --jobs 8
	@$(DRILL) run pairs --seed 1-100 --jobs 8 --write-ack 0
	@$(DRILL) run pairs --seed 101-200 --jobs 8 --write-ack 1
	@$(DRILL) run single-faults --times 10 --jobs 4
	@$(DRILL) run pairs --seed 1-200 --jobs 8 --write-ack sync
	@$(DRILL) run pairs --seed 1-200 --jobs 8 --write-ack sync --fsync-everysec
	@$(DRILL) run crash-loop --jobs 4
	@$(DRILL) run crash-loop --jobs 4 --fsync-everysec
	@$(DRILL) run old-disks --seed 1-100 --jobs 4
	@$(DRILL) run advice --seed 1-50 --jobs 4
	@$(DRILL) run replace-hosts --seed 1-12 --jobs 3
	@$(DRILL) run replace-zone --seed 1-12 --jobs 3

# The last command shows that the drill can lose writes.
power-cuts: build setup
	@for server in '' redis-8 valkey-9; do echo "server: $${server:-the one in PATH}"; \
		PATH="$${server:+$(CURDIR)/target/peers/$$server/bin:}$$PATH" \
		$(DRILL) run power-cut $(addprefix --seed=,$(SEEDS)) --jobs $(JOBS) || exit; done
	@$(DRILL) run power-cut --jobs $(JOBS) --fsync-everysec --state run/everysec | grep 'P3: writes were lost' || \
		{ echo 'power-cuts: no write was lost with appendfsync everysec' >&2; exit 1; }

sites: build setup
	@for seed in 1 2 3; do $(DRILL) run site-latency --seed $$seed || exit; done
	@for seed in 1 2 3; do $(DRILL) run site-work --seed $$seed || exit; done
	@$(DRILL) run site-crash --seed 1-14 --jobs 2
	@$(DRILL) run old-snapshots --seed 1-12 --jobs 2
	@$(DRILL) run site-switch
	@$(DRILL) run site-takeover --seed 1-20 --jobs 2

soak: build setup
	@$(DRILL) run soak --duration $(DURATION) --state run/soak

# The second command shows that the checker can find a violation.
linearizable: build setup
	@$(DRILL) run linearizable $(addprefix --seed=,$(SEEDS)) --jobs 4
	@$(DRILL) run linearizable --seed 1-8 --jobs 4 --no-read-ack --state run/no-read-ack | grep 'is not linearizable' || \
		{ echo 'linearizable: the checker found no violation with proxy_read_ack = false' >&2; exit 1; }

crashes: setup
	@scripts/test-run --ignored codis-dashboard::crash::

kills: build setup
	@for seed in $(SEEDS); do echo "seed $$seed"; \
		SEED=$$seed CODIS_TEST_BIN='$(CURDIR)/target/release' scripts/test-run --ignored moves::kills:: || exit; \
	done

fmt:
	@scripts/setup check
	@cargo fmt --all
