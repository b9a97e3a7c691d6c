# Entropy. `make` alone lists the targets.
SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DELETE_ON_ERROR:
MAKEFLAGS += --warn-undefined-variables --no-builtin-rules
.DEFAULT_GOAL := help

# What may be set on the command line, as in `make soak BUDGET=8h`.
BUDGET ?= 30m
FUZZTIME ?= 30s
# The directory of the public data sets, for bench-entropy and demo-entropy. docs/analysis/accuracy.md says where to get them.
DATA ?=
EVENTS ?= 1000000
ARCHS ?=
SUBJECT ?=
PACKAGES ?=
# For bench-peers, bench-actors and bench-listings.
ROWS ?=
AGAINST ?=
PYTHON ?=
BASELINE ?=
SMALL ?=
LARGE ?=
VERSION ?= $(shell ./scripts/version)

export CGO_ENABLED := 1

# The tests that rewrite a generated file when they are given a flag, and
# otherwise fail if it is stale.
GENERATED_REPO := ^Test(Aliases|Requirements)$$
GENERATED_JOBS := ^TestLifecycleDoc$$
GENERATED_CLI := ^TestTheReferenceIsFresh$$
GENERATED_API := ^TestOpenAPI

.PHONY: help setup build cross packages vm-arm64 release demo demo-entropy test test-unprivileged test-integration test-tools ci release-check coverage bench bench-tests bench-peers bench-actors bench-listings bench-entropy bench-healing vm soak lint console screenshots generate verify-generated fuzz clean

help: ## list the targets
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sort | awk -F ':.*## ' '{printf "  %-18s %s\n", $$1, $$2}'

setup: ## check for Go and a C compiler; it installs nothing
	@./scripts/setup

build: setup bin/entropy ## build bin/entropy and bin/entropysim
	go build -o bin/entropysim ./cmd/entropysim

.PHONY: bin/entropy
bin/entropy:
	go build -ldflags "-X main.version=$(VERSION)" -o bin/entropy ./cmd/entropy

# Without a control plane, which needs Linux, and cgo for SQLite. The worker is there for all but Windows.
SYSTEMS := darwin/amd64 darwin/arm64 windows/amd64 windows/arm64 linux/amd64 linux/arm64 linux/arm
cross: ## build the command line for macOS, Windows and other processors, into bin/cross
	@export CGO_ENABLED=0 GOFLAGS=-trimpath; for t in $(SYSTEMS); do \
		export GOOS=$${t%/*} GOARCH=$${t#*/}; \
		f=bin/cross/entropy-$${t/\//-}; [[ $$t != windows/* ]] || f+=.exe; echo "$$f"; \
		go build -ldflags "-s -w -X main.version=$(VERSION)" -o "$$f" ./cmd/entropy; \
		go build ./job ./entropytest; [[ $$t == windows/* ]] || go build ./fabric; \
	done

packages: setup ## build the .deb and the .rpm for ARCHS (default: this machine's) into bin/release
	./scripts/packages $(VERSION) $(ARCHS)

vm-arm64: ## boot an emulated arm64 machine, and have its worker run a job
	./scripts/packages $(VERSION) arm64
	./scripts/vm-arm64 bin/release/entropy-linux-arm64

release: setup ## build all files of a release into bin/release, with checksums and a list of modules
	./scripts/release $(VERSION)

demo: setup bin/entropy ## kill a worker and the control plane in mid-batch, and prove that nothing was lost
	go build -o bin/entropy-demo ./examples/kill-a-worker
	go build -o bin/prove ./examples/kill-a-worker/prove
	./bin/entropy-demo -entropy ./bin/entropy

demo-entropy: setup bin/entropy ## break a worker and slow down a service, and watch Entropy detect and fix both
	go build -o bin/demo-entropy ./examples/entropy-demo
	./bin/demo-entropy -entropy ./bin/entropy -story worker
	./bin/demo-entropy -entropy ./bin/entropy $(if $(DATA),-data $(DATA))

# Most of a first check is compilation. SQLite compiles twice as fast with -O1, and Go takes a third less time without
# inlining and debug information. The standard library, where the tests spend most of their time, keeps inlining.
# All checks use the same flags, so that they share compiled packages.
CHECKS := test test-integration release-check coverage lint
$(CHECKS): export CGO_CFLAGS ?= -O1
$(CHECKS): export GOFLAGS := $(shell go env GOFLAGS 2>/dev/null) '-gcflags=all=-l -dwarf=false' -gcflags=std=-dwarf=false

# The runner's parent must be make: the runner stops when its parent is gone.
TESTRUN := go build -o bin/testrun ./internal/tools/testrun && exec ./bin/testrun

test: setup ## run the quick tests, which need no outside program and no root
	@$(TESTRUN) quick

test-unprivileged: setup
	@./scripts/unprivileged make test

test-integration: test-unprivileged test-tools ## run make test as an ordinary account; as root, install system packages and run the integration tests
	@$(TESTRUN) integration

test-tools: setup
	@./scripts/install-test-tools

# For .ci/run, with two jobs. The linters run at low priority beside the integration tests, which often wait.
ci: test-integration lint
NICE :=
ifeq ($(MAKECMDGOALS),ci)
NICE := nice -n 19
lint: | test-unprivileged test-tools
endif

release-check: setup ## as root, run .ci/run and the tests for a release; SUBJECT=slurm runs only one subject (see CONTRIBUTING.md)
	$(if $(SUBJECT),,./.ci/run)
	@./scripts/install-test-tools $(or $(SUBJECT),all)
	@$(TESTRUN) release $(SUBJECT)

coverage: setup ## measure the coverage of the quick and integration tests together, into coverage.out; PACKAGES=./journeys selects tests
	@$(TESTRUN) coverage $(PACKAGES)

bench-tests: setup ## time make test beside go build, both from empty caches
	./scripts/bench-tests

# The last lines take some seven minutes: 20 kills by each gossip profile, from the
# kill to LOST and to its job running elsewhere, and 200 members in one process.
bench: build ## measure, beside a baseline in the same run
	go build -o bin/entropybench ./cmd/entropybench
	./bin/entropybench
	go test -count 1 -timeout 15m -run '^TestPairCost$$' -v ./internal/testing/hostcheck -args -cost | grep -v '^=== '
	go test -run '^$$' -bench '^BenchmarkCostOfAJob$$' ./fabric
	for labs in 'fast -labs 4' 'lan -labs 4' 'wan -labs 10'; do \
		go test -count 1 -timeout 15m -parallel 10 -run '^TestKillIsWitnessed$$' -v ./fabric -args -deaths 20 -profile $$labs | grep -v '^ *=== '; \
	done
	ENTROPY_TEST_TIER=soak go test -count 1 -timeout 15m -run '^TestCrowd$$' -v ./cluster -args -members 200 -crowd-profile wan | grep -v '^=== '

bench-peers: setup ## run xargs, GNU parallel, Slurm, Dask, River and others beside it, and write the tables of docs/reference/benchmarks.md; ROWS=everyday selects; AGAINST=COMMIT pairs it with a release
	$(if $(AGAINST),./scripts/bench-paired $(AGAINST),./scripts/bench-peers $(if $(ROWS),-rows $(ROWS)) $(if $(PYTHON),-python $(PYTHON)))
	$(if $(AGAINST)$(ROWS),,./scripts/bench-actors)

bench-actors: setup ## the last part of bench-peers: measure actors in Go and Python beside Restate; ROWS=1000x16 selects actors and callers
	./scripts/bench-actors $(if $(ROWS),-rows $(ROWS)) $(if $(PYTHON),-python $(PYTHON))

bench-listings: build ## measure every listing at SMALL and LARGE jobs (20000, 200000); BASELINE names a 0.4.0 binary, to compare text search
	go test -timeout 55m -run '^$$' -bench '^BenchmarkListings$$' -benchtime 1x ./persistence/journal -args -program $(abspath bin/entropy) \
		-baseline '$(abspath $(BASELINE))' -small $(or $(SMALL),20000) -large $(or $(LARGE),200000)

bench-entropy: build ## score anomaly detection on published data sets below DATA (see docs/analysis/accuracy.md), and time both ledgers over EVENTS events
	$(if $(DATA),,$(error set DATA to the directory of the data sets; docs/analysis/accuracy.md says where to get them))
	GOMAXPROCS=1 ./scripts/bench-entropy $(DATA) ./bin/entropy
	go test -count 1 -timeout 55m -run '^TestMeasure$$' -v ./persistence/ledger/clickhouse -args -events $(EVENTS) | grep -v '^ *=== \|level='

bench-healing: setup bin/entropy ## measure the remedies for faulty workers and stuck jobs, on and off, with real processes and simulated
	go build -o bin/demo-entropy ./examples/entropy-demo
	./bin/demo-entropy -entropy ./bin/entropy -story bench -timeout 30m
	go run ./cmd/entropysim heal

vm: bin/entropy ## boot a small machine under qemu, and have jobs break each of their limits there
	./scripts/vm bin/entropy

soak: setup ## the long tests (hours), then fresh seeds, crash tests and long partitions for BUDGET (default 30m)
	./scripts/soak $(BUDGET)

fuzz: setup ## every fuzz target for FUZZTIME (default 30s)
	./scripts/fuzz $(FUZZTIME)

lint: setup ## lint Go, and new Python, TypeScript and shell files; the linters go into bin/tools
	$(NICE) ./scripts/lint

console: setup ## build the web console from its source
	cd cluster/dashboard/web && npm ci --ignore-scripts --no-audit --no-fund && node build.mjs

screenshots: console bin/entropy ## regenerate the screenshots in docs/images: a small lab runs for some minutes
	./scripts/screenshots

generate: setup ## regenerate aliases.go, openapi.yaml, the command reference and the pages on states and requirements
	go test ./internal/testing/repocheck -run '$(GENERATED_REPO)' -update
	go test ./api/jobs -run '$(GENERATED_JOBS)' -update
	go test ./cmd/entropy -run '$(GENERATED_CLI)' -rewrite
	go test ./cluster/api -run '$(GENERATED_API)' -update

verify-generated: setup ## fail when a generated document is stale
	go test -count 1 ./internal/testing/repocheck -run '$(GENERATED_REPO)'
	go test -count 1 ./api/jobs -run '$(GENERATED_JOBS)'
	go test -count 1 ./cmd/entropy -run '$(GENERATED_CLI)'
	go test -count 1 ./cluster/api -run '$(GENERATED_API)'

clean: ## remove build output
	rm -rf bin
