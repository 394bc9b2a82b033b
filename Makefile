# Each target installs the Debian packages that it uses, and lists them first (scripts/install-deps).
# Run make as an ordinary user: it compiles as you, and says when it uses sudo. The targets in NEED_ROOT do not do that.
GO ?= go
export GO

# The PATH of an ordinary user lacks programs such as nft, and sudo or su may have kept it.
export PATH := $(PATH):/usr/sbin:/sbin
NEED_ROOT = test-rest test-rest-% test-all test-race% test-cluster% test-guides test-stock test-release test-kernels% test-srv6 test-arm64 test-fresh \
	test-upgrade test-alwaysqueue chaos% soak fleet planted bench-k8s bench-gateway check-release release-check
ifneq ($(shell id -u),0)
ifneq ($(filter $(NEED_ROOT),$(MAKECMDGOALS)),)
$(error this target needs root: run sudo make $(MAKECMDGOALS) $(MAKEOVERRIDES))
endif
else ifneq ($(shell test -O . || echo the checkout of another user),)
SHELL := scripts/root-shell
endif

# No target needs debug information, and the compiler is faster without it. Your own GOFLAGS take precedence.
export GOFLAGS := -gcflags=all=-dwarf=false $(shell $(GO) env GOFLAGS 2>/dev/null)
# The programs of scripts/tools start with go run, because go tool ignores GOFLAGS. In CI they thus share
# their compiled packages with the tests.
GOLANGCI_LINT ?= $(GO) run -modfile=scripts/tools/go.mod github.com/golangci/golangci-lint/v2/cmd/golangci-lint
SBOM ?= $(GO) run github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
ACTIONLINT ?= $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
WIREGUARD = golang.zx2c4.com/wireguard@v0.0.0-20261024220952-b3bc704ef0ee

# The settings of a release (CONTRIBUTING.md). Without a VERSION the image has the tag dev.
VERSION =
IMAGE = picot.dev/picot
SOURCE_URL = https://picot.dev/picot
ARCHS = amd64 arm64
PLUGIN_PLATFORMS = $(ARCHS:%=linux-%) darwin-amd64 darwin-arm64 windows-amd64
BIN = bin
TAG = $(if $(VERSION),v$(VERSION),dev)
# Archives carry the time of the commit, so that a second build gives the same bytes.
EPOCH = $(or $(shell git log -1 --format=%ct 2>/dev/null),0)

.PHONY: help build build-release build-amd64 build-arm64 image lab-programs chart cluster cluster-down test-cluster profile test test-all test-rest test-kernels chaos chaos-bridge planted simulate fleet soak fuzz demo demo-k8s demo-gateway demo-programs lint generate generate-bpf check-generated check-reproducible check-vulnerabilities bench bench-full bench-check bench-gateway bench-k8s clean apiserver ovn
.PHONY: kind cyclonus cluster-stock test-stock kubernetes coredns downloads test-cluster-short test-srv6 test-arm64 check-format check-workflows release test-release manifests plugins
.PHONY: helm kubectl cni-plugins test-kind check-macos test-race test-race-short test-kernels-short test-guides release-check clean-tree
.PHONY: docs test-oldest test-fresh check-arm64 can-build can-be-root can-pack previous-release test-upgrade test-alwaysqueue check-release known-tests

.DEFAULT_GOAL := help
help:
	@echo 'make build         build the programs into bin'
	@echo 'make demo          run two nodes and their pods in network namespaces, and check them'
	@echo 'make demo-k8s      show how picot learns hosts, with a real API server'
	@echo 'make demo-gateway  show the OVN gateway with 80 networks on a real OVN'
	@echo 'make test          run the unit tests and the main end-to-end tests'
	@echo 'make bench         measure picot on this machine, beside a Linux bridge'
	@echo 'make test-rest     run the other tests: with the race detector, an API server and OVN'
	@echo 'make release-check run the long checks of .ci/groups; .ci/run runs those of CI'
	@echo 'make lint          check the formatting, and run the linters'
	@echo 'make generate      regenerate the CRDs, manifests and reference pages'
	@echo 'make generate-bpf  compile the BPF objects again, after a change to their C source'
	@echo 'make docs          build the documentation site, in bin/site'
	@echo 'make image         build the container image, as bin/picot-image.tar'
	@echo 'make kind          start a kind cluster of two nodes with picot, or update its picot'
	@echo 'make cluster       start a Kubernetes cluster of two nodes on this machine, with picot'
	@echo 'make cluster-down  remove that cluster'
	@echo 'make clean         delete bin'

# These three, and needs-USE, come first in a target's prerequisites, so that nothing is found missing after a long build.
can-build:
	@scripts/preflight go
	@scripts/own-bin

can-be-root:
	@scripts/preflight root

can-pack:
	@scripts/as-root --to "check before the build that it works, because buildah will need root" true

build: can-build
	scripts/go-build -o bin/ ./cmd/...

BUILD = VERSION='$(VERSION)' GO_BUILD=scripts/go-build scripts/build-release
build-release: can-build
	$(BUILD) -o bin/ ./cmd/...

# needs-USE installs the packages for one use.
needs-%:
	@scripts/install-deps $*

# The kube-apiserver of the tests, built once into the user's cache. If envtest's variables name a prebuilt
# one, this target only checks their paths.
apiserver:
ifeq ($(KUBEBUILDER_ASSETS)$(TEST_ASSET_KUBE_APISERVER)$(TEST_ASSET_ETCD),)
	@scripts/build-apiserver >/dev/null
	@scripts/build-apiserver etcd >/dev/null
else
	@$(GO) test -vet=off -count=1 ./k8s/apitest -run TestEnvironmentNamesPrograms
endif

# The programs of test/lab/cluster. Its README says which prebuilt ones it takes.
kubernetes: needs-cluster helm
	@test/lab/cluster/cluster programs

# The CoreDNS of the tests, built once into the user's cache.
coredns:
	@test/lab/coredns/image >/dev/null

# The OVN of the tests, unpacked once into the user's cache.
ovn:
	@for release in 26.03 $(filter-out installed,$(OVN_LAB_RELEASE)); do test/lab/ovn/release $$release >/dev/null || exit; done

# The other programs of the tests, built once into the user's cache. HELM may name a prebuilt Helm 4.
helm:
	@scripts/helm version >/dev/null

kubectl:
ifndef KUBERNETES_BIN
	@scripts/build-apiserver k8s.io/kubernetes/cmd/kubectl >/dev/null
endif

cni-plugins:
	@scripts/build-tool cni-plugins >/dev/null

TEST_PROGRAMS = apiserver cni-plugins coredns helm kubectl ovn

# The files and programs of the previous release, built once from git's history into the user's cache.
previous-release:
	@scripts/previous-release >/dev/null

# Everything that CI's groups need from Debian.
downloads:
	@scripts/install-deps test test-rest kernels cluster test-cluster generate-bpf docs
	@test/lab/vm/kernel 6.12 >/dev/null
	@test/lab/cluster/fetch-containerd >/dev/null
	@$(MAKE) -s ovn

# Runs the groups of the kind release in .ci/groups, and so says whether this commit can be released (CONTRIBUTING.md).
COMMIT := $(shell git rev-parse --short HEAD 2>/dev/null)
release-check: clean-tree
	@groups=$$(.ci/run --list release) && .ci/run $$groups
	@$(MAKE) -s clean-tree COMMIT=$(COMMIT)
	@echo "Commit $(COMMIT) can be released if .ci/run has passed on it too."

clean-tree:
	@test "$$(git rev-parse --short HEAD && git status --porcelain || echo none)" = '$(COMMIT)' || \
		{ echo "the files differ from commit $(COMMIT): commit or remove the changes that git status lists" >&2; exit 1; }

# Writes the files of the changelog's newest version for this machine, and tests them.
NEWEST_VERSION = $(shell awk '/^.. [0-9]+\.[0-9]+\.[0-9]+$$/ { print $$2; exit }' CHANGELOG.md)
HOST_ARCH = $(shell $(GO) env GOARCH)
check-release:
	$(MAKE) release test-release VERSION=$(NEWEST_VERSION) ARCHS=$(HOST_ARCH) PLUGIN_PLATFORMS=linux-$(HOST_ARCH)

# Everything for a release page, in bin/release. The targets that follow make its parts.
release:
	@VERSION='$(VERSION)' IMAGE='$(IMAGE)' SOURCE_URL='$(SOURCE_URL)' ARCHS='$(ARCHS)' \
		PLUGIN_PLATFORMS='$(PLUGIN_PLATFORMS)' BIN='$(BIN)' SBOM='$(SBOM)' scripts/release

# Tests the files that make release wrote: installs picot on a real cluster.
test-release: export PICOT_RELEASE ?= $(abspath $(BIN))/release
test-release: needs-cluster needs-test-cluster kubernetes
	PICOT_LONG=1 PICOT_TEST_CLUSTER=1 $(GO) test ./test/e2ecluster -count=1 -v -timeout 30m -run '^TestRelease$$'

# What nodes run, for their architectures: bin/amd64, bin/arm64.
build-amd64 build-arm64: build-%: can-build
	rm -rf $(BIN)/$*
	GOARCH=$* $(BUILD) -o $(BIN)/$*/ ./cmd/picot ./cmd/picot-cni ./cmd/picot-controller ./cmd/picot-gateway ./cmd/picot-probe

# The Dockerfile's image for all of them, as an archive: bin/picot-image.tar.
LABELS = version=$(TAG) source=$(SOURCE_URL)
image: can-build can-pack needs-image $(ARCHS:%=build-%)
	scripts/pack-image $(BIN)/picot-image.tar $(IMAGE):$(TAG) $(foreach arch,$(ARCHS),$(arch)=$(BIN)/$(arch)) \
		--file Dockerfile $(LABELS:%=--label org.opencontainers.image.%)

# The manifests for kubectl, such as bin/install.yaml, and bin/manifests.tar.gz with deploy and examples. They all name
# that image and its architectures.
TAR = tar --sort=name --mtime=@$(EPOCH) --owner=0 --group=0 --numeric-owner --mode=go=rX -cz
manifests:
	rm -rf $(BIN)/manifests
	mkdir -p $(BIN)/manifests
	cp -r deploy examples $(BIN)/manifests
	rm -r $(BIN)/manifests/deploy/systemd
	find $(BIN)/manifests -name '*.yaml' -exec sed -i -e 's|picot.dev/picot:dev|$(IMAGE):$(TAG)|' \
		-e "s|\[amd64, arm64]|[$$(echo $(ARCHS) | sed 's/ /, /g')]|" {} +
	sed -i 's|repository: picot.dev/picot|repository: $(IMAGE)|; s|tag: dev|tag: $(TAG)|' $(BIN)/manifests/deploy/chart/values.yaml
	cp $(BIN)/manifests/deploy/*.yaml $(BIN)
	$(TAR) -f $(BIN)/manifests.tar.gz -C $(BIN)/manifests deploy examples

# The Helm chart, with the same image: bin/picot-VERSION.tgz.
chart: manifests
	find $(BIN)/manifests/deploy/chart -exec touch -d @$(EPOCH) {} +
	scripts/helm package $(BIN)/manifests/deploy/chart -d $(BIN) --version $(or $(VERSION),0.0.0) --app-version $(TAG)

# The demo and the benchmarks: bin/lab-amd64, bin/lab-arm64.
lab-programs:
	for arch in $(ARCHS); do GOARCH=$$arch $(BUILD) -o $(BIN)/lab-$$arch/ ./cmd/picot-lab ./cmd/picot-bench || exit; done

# The kubectl plugin with its completion and the licence: bin/kubectl-picot-OS-ARCH.tar.gz.
plugins: $(PLUGIN_PLATFORMS:%=kubectl-picot-%)
kubectl-picot-%:
	GOOS=$(word 1,$(subst -, ,$*)) GOARCH=$(word 2,$(subst -, ,$*)) $(BUILD) -o $(BIN)/$@/ ./cmd/kubectl-picot
	cp LICENSE cmd/kubectl-picot/kubectl_complete-picot $(BIN)/$@
	cd $(BIN)/$@ && $(TAR) -f ../$@.tar.gz LICENSE kubectl-picot* kubectl_complete-picot

# The kind cluster "picot" with two nodes, and picot installed (docs/guides/quick-start.md). Run it again to deploy changed code.
kind:
	@VERSION='$(VERSION)' scripts/kind-up

# Runs the commands of the quick start on that cluster, from "Build the kubectl plugin" to the end.
test-kind: kind
	commands=$$(sed -n '/^## Build the kubectl plugin/,$$p' docs/guides/quick-start.md | sed -n '/^```sh/,/^```/{/^```/!p}; s/^\$$ //p'); \
	test -n "$$commands" && bash -exc "$$commands"

# A Kubernetes cluster of two nodes on this machine, with picot installed as docs/guides/install.md describes it
# (test/lab/cluster).
CLUSTER_BIN = /tmp/picot-cluster-$${PICOT_CLUSTER:-picot}/bin
cluster: can-build can-be-root needs-cluster kubernetes
	$(MAKE) image ARCHS=$(HOST_ARCH) BUILD='CGO_ENABLED=0 scripts/go-build'
	test/lab/cluster/cluster up $(UNDERLAY)
	CGO_ENABLED=0 scripts/go-build -o $(CLUSTER_BIN)/ ./cmd/kubectl-picot
	cp cmd/kubectl-picot/kubectl_complete-picot $(CLUSTER_BIN)
	test/lab/cluster/cluster load bin/picot-image.tar
	$(CLUSTER_BIN)/helm install picot deploy/chart -n picot-system --create-namespace --wait

# Adds the node "stock" to that cluster: Debian in QEMU, which nobody prepared for picot.
cluster-stock: needs-stock
	test/lab/cluster/cluster stock

cluster-down:
	test/lab/cluster/cluster down

# Tests installations, outages and underlays on real clusters (test/e2ecluster/doc.go). TESTS='TestNAT TestRouter' runs only
# these tests. All of them together take hours, so .ci/groups divides them by subject. They need an idle machine.
test-cluster: SELECTION = $(if $(TESTS),-run '^($(shell echo $(TESTS) | tr ' ' '|'))$$',-skip '$(OWN_TARGETS)')
test-cluster: OWN_TARGETS = ^(TestGuides|TestInstallAndUpgrade|TestStockNode.*|TestRelease|TestMigrationTimes)$$
test-cluster: known-tests needs-cluster needs-test-cluster kubernetes
	PICOT_TEST_CLUSTER=1 $(GO) test ./test/e2ecluster -count=1 -v -timeout 4h -parallel 7 $(SELECTION)

# go test succeeds if a name matches no test.
known-tests:
	@for name in $(TESTS); do grep -qF "func $$name(" test/e2ecluster/*_test.go || \
		{ echo "test/e2ecluster has no test $$name: use the names in .ci/groups, with spaces between them" >&2; exit 1; }; done

# Pastes the commands of the README and the guides into real clusters (test/guides), first without Multus and then with it.
# PAGES='names networks#set-the-mtu' follows only these pages or tasks, and their prerequisites.
test-guides: needs-cluster needs-test-cluster kubernetes
	PICOT_TEST_CLUSTER=1 $(GO) test ./test/e2ecluster -count=1 -v -timeout 4h -run '^TestGuides$$' -pages '$(PAGES)'

# Installs, upgrades and removes picot on the stock node, first with AppArmor and then with SELinux. Each run takes 20 to
# 50 minutes and needs an idle core.
test-stock: needs-cluster needs-test-cluster needs-stock kubernetes
	PICOT_TEST_CLUSTER=1 $(GO) test ./test/e2ecluster -count=1 -v -timeout 3h -run '^TestStockNode'

# Installs picot on a real cluster, starts pods on both nodes, upgrades it once under their traffic, and tries spec.nat.
test-cluster-short: needs-cluster needs-test-cluster kubernetes
	PICOT_TEST_CLUSTER=1 $(GO) test ./test/e2ecluster -count=1 -v -timeout 30m -run '^TestInstallAndUpgrade$$'

# Measures that profile again. Run it after a change to the data path: it names functions and lines.
profile:
	mkdir -p bin
	$(GO) test -trimpath ./fastpath/walk -run '^$$' -bench 'DecideAndEncapsulate|DeliverLocally|BenchmarkAnswer' -cpuprofile bin/walk.pprof -o /dev/null
	$(GO) test -trimpath ./fastpath -run '^$$' -bench Round -cpuprofile bin/round.pprof -o /dev/null
	$(GO) tool pprof -proto -output cmd/picot/hot.pgo bin/walk.pprof bin/round.pprof

# The unit tests and the main end-to-end tests (scripts/core-tests), without the race detector, an API server or OVN.
# Without root and sudo it installs nothing, and runs the tests that need no root.
test: can-build
	@scripts/test core

# Runs the README's commands as an ordinary user of a new Debian (test/lab/fresh/run). SUITE=sid is Debian unstable.
SUITE = trixie
test-fresh: can-build needs-fresh
	test/lab/fresh/run -s $(SUITE)

# test-all runs all tests in their large sizes (testkit.Long). test-rest runs all that make test leaves out, which
# is the sum of REST_PARTS.
test-all: needs-test needs-test-rest needs-test-cluster $(TEST_PROGRAMS)
	PICOT_LONG=1 scripts/test all

REST_PARTS = test-rest-units test-rest-agents test-rest-k8s test-rest-lan test-rest-harness
.PHONY: $(REST_PARTS)
test-rest $(REST_PARTS): test-%: needs-test needs-test-rest $(TEST_PROGRAMS)
	scripts/test $*

# The tests of the manifests, the validation rules and the admission policies, on the oldest Kubernetes that picot supports.
# OLDEST_APISERVER names its prebuilt kube-apiserver, because a second one would take too long to compile.
test-oldest: $(if $(OLDEST_APISERVER),needs-test apiserver helm kubectl)
ifdef OLDEST_APISERVER
	scripts/test oldest
else
	@echo 'test-oldest was skipped: set OLDEST_APISERVER to a kube-apiserver of the oldest supported release (CONTRIBUTING.md)'
endif

# The end-to-end tests with agents that have the race detector and four workers. The group race runs the short selection.
test-race test-race-short: test-%: needs-test needs-test-rest $(TEST_PROGRAMS)
	scripts/test $*

# The end-to-end tests of takeovers and mixed clusters, between this build and the previous release.
test-upgrade: needs-test needs-test-rest apiserver cni-plugins previous-release
	scripts/test upgrade

# test/e2e with agents that take every port for a slow one, and so queue every frame.
test-alwaysqueue: needs-test needs-test-rest
	scripts/test alwaysqueue

# Not part of make test-all; see docs/what-was-tested.md.
test-kernels: needs-test needs-kernels
	scripts/test-kernels

# The demo's checks on one kernel of each series that Debian serves, or of those in SERIES. Not part of make test-all.
test-kernels-short: needs-demo needs-kernels
	scripts/test-kernels short $(SERIES)

# The tests that skip on a kernel without SRv6, or may crash the kernel, on Linux 6.12 in QEMU.
test-srv6: needs-test needs-kernels
	scripts/test-kernels srv6

# The demo's checks and the tests of the sockets on arm64, in QEMU. Not part of make test-all.
test-arm64: needs-arm64
	scripts/test-kernels arm64

SEED ?= 0
SCHEDULES ?= 500
chaos: needs-test apiserver cni-plugins
	$(GO) test ./test/e2ecampaign -count=1 -v -timeout 4h -run TestCampaign -seed $(SEED) -schedules $(SCHEDULES)

# Compares picot with a Linux bridge. Each schedule has a lab of its own, and mostly waits. With TIMED=false, flows may
# take any time to heal.
LABS ?= 6
TIMED = true
chaos-bridge: SCHEDULES = 50
chaos-bridge: needs-test needs-test-rest apiserver cni-plugins
	$(GO) test ./test/e2ecampaign -count=1 -v -timeout 4h -parallel $(LABS) -run TestHealsLikeABridge \
		-seed $(SEED) -bridge-schedules $(SCHEDULES) -bridge-strict -bridge-timed=$(TIMED)

# Records the cases and verdicts of Cyclonus again, and replays them. make test only replays them.
cyclonus:
	mkdir -p bin
	$(GO) run -C test/policies/cyclonus . >bin/cyclonus.json
	gzip -9n <bin/cyclonus.json >test/policies/testdata/cyclonus.json.gz
	$(GO) test ./test/policies -count=1 -v -run TestCyclonus

# Shows that the tests catch each bug in test/planted.
planted: needs-test needs-test-rest apiserver cni-plugins
	scripts/planted

# 50 schedules for each cluster (test/campaigns.md).
CLUSTERS ?= 200
simulate:
	PICOT_LONG=1 $(GO) test ./agent -count=1 -v -timeout 2h -cpu 1 -run TestSimulation -seed $(SEED) -clusters $(CLUSTERS)

# Measures a cluster of real agents in network namespaces (docs/scale.md). Their logs go to bin/_artifacts. With
# PICOT_LONG the API server collects garbage as often as a real one. HOLLOW adds nodes that only load the API server.
HOLLOW ?= 0
NODES ?= $(if $(filter 0,$(HOLLOW)),60,5)
fleet: needs-test apiserver cni-plugins
	mkdir -p bin
	PICOT_LONG=1 $(GO) test ./test/e2escale -count=1 -v -timeout 1h -artifacts -outputdir $(CURDIR)/bin -run '^TestFleet$$' -nodes $(NODES) -hollow $(HOLLOW)

soak: needs-test apiserver cni-plugins
	$(GO) test ./test/e2ecampaign -count=1 -v -timeout 1h -parallel 2 -run TestSoak -soak 30m

FUZZTIME ?= 10m
fuzz:
	scripts/fuzz $(FUZZTIME)

demo-programs: can-build can-be-root needs-demo
	@echo "Building picot and picot-lab. The first build compiles about 600 packages, which takes minutes."
	@scripts/go-build -ldflags=-w -o bin/ ./cmd/picot ./cmd/picot-lab

demo: demo-programs
	@scripts/as-root --to "run the demo" bin/picot-lab demo

demo-k8s: demo-programs
	@echo "Building picot-controller. The first build takes minutes."
	@scripts/go-build -ldflags=-w -o bin/ ./cmd/picot-controller
	@scripts/demo-k8s

demo-gateway: can-build can-be-root needs-demo needs-demo-gateway
	@echo "Building picot-gateway. The first build takes minutes."
	@scripts/go-build -ldflags=-w -o bin/ ./cmd/picot-gateway
	@scripts/demo-gateway bin/picot-gateway

# The documentation as a site with search: bin/site. Links that leave docs lead to SOURCE_URL.
docs: needs-docs
	@scripts/own-bin
	SOURCE_URL='$(SOURCE_URL)' PYTHONDONTWRITEBYTECODE=1 mkdocs build
	@echo "To read it at http://localhost:8000, run: python3 -m http.server -b localhost -d bin/site"

check-format:
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { gofmt -d $$(git ls-files '*.go'); exit 1; }
	$(GO) mod tidy -diff
	$(GO) -C test/e2ebrowser mod tidy -diff

# golangci-lint includes the checks of go vet. Its cache names files by their full path, so each checkout needs
# its own: with a shared one, it looks for a nolint comment in another checkout, which may be gone.
lint: can-build check-format
	GOLANGCI_LINT_CACHE=$(CURDIR)/bin/lint-cache $(GOLANGCI_LINT) run ./...

generate: can-build
	$(GO) generate -skip bpf2go ./...

# The BPF objects have their own target, because they need clang-14, which Debian 13 lacks.
generate-bpf: can-build needs-generate-bpf
	$(GO) generate -run bpf2go ./...

check-generated: generate-bpf generate
	git diff --exit-code
	@new=$$(git ls-files --others --exclude-standard); \
	test -z "$$new" || { echo "git does not track these files: add or delete them:" $$new >&2; exit 1; }

# If a package compiles for macOS, its tests must too.
check-macos: export GOOS = darwin
check-macos:
	$(GO) list -export -test $$($(GO) list -e -export -f '{{if .Export}}{{.ImportPath}}{{end}}' ./... | grep -v /test/) >/dev/null

# The programs compile for arm64. make test-arm64 runs them.
check-arm64:
	GOARCH=arm64 CGO_ENABLED=0 scripts/go-build ./cmd/...

check-reproducible:
	scripts/check-reproducible

PROGRAMS = bin/picot bin/picot-cni bin/picot-controller bin/picot-gateway bin/picot-probe bin/picot-lab bin/picot-bench bin/kubectl-picot
check-vulnerabilities: build-release
	scripts/check-vulnerabilities $(PROGRAMS)

# actionlint also runs shellcheck, if that is installed.
check-workflows:
	$(ACTIONLINT) .github/workflows/*.yaml

# PREVIOUS is an older picot program to compare with, and BENCH holds further flags of picot-bench.
RUN_BENCH = trap scripts/own-bin EXIT; scripts/as-root --to "run the benchmarks" \
	bin/picot-bench $(if $(filter --list,$(BENCH)),,--out bin/bench) $(if $(PREVIOUS),--previous '$(PREVIOUS)') $(BENCH)
bench: can-build can-be-root needs-bench
	scripts/go-build -o bin/ ./cmd/picot ./cmd/picot-bench
	@$(RUN_BENCH)

bench-full: can-build can-be-root needs-bench needs-bench-full build-release ovn
	GOBIN=$(CURDIR)/bin $(GO) install $(WIREGUARD)
	@$(RUN_BENCH) --suite full --wireguard-go bin/wireguard --ovs "$$(test/lab/ovn/release 26.03)"

bench-check:
	scripts/bench-check $(BASE)

bench-gateway: ovn
	$(GO) run ./bench/gateway

clean:
	@scripts/own-bin
	rm -rf bin

# 100 k FDB entries and 200 k Neighbors with 4,000 further watches open; the
# server takes about 5 GB. Then 20,000 pods with labels, and TENANTS tenants.
bench-k8s: needs-test apiserver cni-plugins
	PICOT_SCALE=100000 PICOT_WATCHES=4000 $(GO) test ./test/e2escale -run 'TestScale$$' -v -timeout 30m
	PICOT_PODS=20000 $(GO) test ./test/e2escale -run TestScaleOfLabels -v -timeout 30m
	PICOT_TENANTS=$(or $(TENANTS),10000) $(GO) test ./test/e2escale -run TestScaleOfTenants -v -timeout 30m
