# The commands of this project; `make help` lists them. Programs for users and benchmarks have the cargo profile `release`.
# Demos, tests and checks have the profile `quick`, and select the whole workspace: selecting a package would compile its
# dependencies again with other features. Tools other than Rust, make and a C compiler are installed in target/tools.

CARGO ?= cargo
QUICK_PROGRAM = $(or $(CARGO_TARGET_DIR),target)/quick/verbatim
QUICK = --locked --profile quick --workspace
# The bundled rules json-schema and schema-registry have a workspace of their own.
RULES = --manifest-path guest/bundled-rules/Cargo.toml
NATIVE_RULES = --locked $(RULES) --target-dir target/guest --workspace

# Only linters and benchmarks compile criterion. `--all-targets` leaves out the suites.
CHECKED = $(QUICK) --features verbatim-tests/criterion
CLIPPY = $(CARGO) clippy $(CHECKED) --all-targets -- -D warnings && $(CARGO) clippy $(CHECKED) --test suites -- -D warnings

# A test fails if its tool is missing.
COUNTED = CARGO="$(CARGO)" VERBATIM_REQUIRE_TOOLS=1 sh tests/tools/count.sh
MAIN_TOOLS = kafka kcat
SYSTEM_TOOLS = kerberos python node go prometheus haproxy kubernetes registry readers defaults matrix applications ../compat/franz-go ../compat/kafka-python

# The tests in the folders `tests` of guest/, host/compression, host/engine and host/log. They depend on few crates, so that
# after most changes they need not be compiled again.
FAST_TESTS = bindings codecs engine hostile properties records redact suite vectors

BENCH ?= *
FUZZ_SECONDS ?= 60

.DEFAULT_GOAL := help
.PHONY: help setup build quick core demo demo-kafka prepare test test-system test-computing check tools soak fuzz bench plot lint docs book package portable binary wheel deb image clean

help: ## list the commands
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 12

setup: ## find or install a Rust compiler for the modules (wasm32)
	@sh tests/tools/prerequisites.sh build
	@sh tests/tools/wasm-compiler.sh

build: setup ## build the fully optimized command target/release/verbatim
	$(CARGO) build --locked --release --package verbatim

quick: setup ## build the command target/quick/verbatim, which is slower but compiles faster
	$(CARGO) build $(QUICK) --timings --bin verbatim

core: setup ## build only two modules, the engine and the harness; write at an offset, swap a module, and run a suite
	$(CARGO) run --locked --profile core --package verbatim-core-demo

demo: setup ## demonstrate the main features with temporary data; leaves out the two schema rules
	VERBATIM_ONLY_DEMO=1 $(CARGO) build $(QUICK) --timings --bin verbatim
	"$(QUICK_PROGRAM)" demo

demo-kafka: ## move a running consumer and then its producer between two Apache Kafka clusters on this machine; requires Java
	@sh tests/tools/kafka.sh
	@$(MAKE) --no-print-directory quick
	@VERBATIM_BIN="$(QUICK_PROGRAM)" bash docs/examples/demo-kafka.sh

test: ## test the crates, the modules, simulated migrations, and each main job with Apache Kafka
	@sh tests/tools/prerequisites.sh test
	@for tool in $(MAIN_TOOLS); do sh tests/tools/$$tool.sh || exit; done
	@$(MAKE) --no-print-directory prepare
	@$(COUNTED) sh tests/tools/test.sh main

test-system: tools ## run all other tests except the long ones: more clients, secured clusters and faults
	@$(MAKE) --no-print-directory quick
	@$(COUNTED) sh tests/tools/test.sh system

test-computing: ## run only the simulations and the tests inside the schema rules, which the two above leave out with COMPUTING=apart
	@$(COUNTED) sh tests/tools/test.sh computing

prepare: setup ## compile the tests without running them
	$(CARGO) test $(QUICK) --timings --no-run --test '*'
	$(CARGO) test $(QUICK) --timings --no-run --tests

check: setup ## check formatting, run clippy and the fast tests; for use during development
	$(CARGO) fmt --all --check
	$(CLIPPY)
	$(CARGO) test $(QUICK) --quiet $(FAST_TESTS:%=--test %)

tools: ## install the tools of test-system (Apache Kafka, clients, their test suites, Prometheus, HAProxy, Kubernetes, a schema registry)
	@sh tests/tools/prerequisites.sh system
	@for tool in $(MAIN_TOOLS) $(SYSTEM_TOOLS); do sh tests/tools/$$tool.sh || exit; done
	@sh tests/tools/kafka-version.sh 3.7.2
	@sh tests/tools/zookeeper.sh 2.8.2

soak: tools prepare ## run all tests at their full length, or some parts of them, as in `make soak PARTS="migrate direct"`
	@$(COUNTED) sh tests/tools/soak.sh $(PARTS)

fuzz: ## fuzz each parser for FUZZ_SECONDS, or some of them, as in `make fuzz FUZZ="jaas log"`
	@sh tests/tools/fuzz.sh $(FUZZ_SECONDS) $(FUZZ)

bench: build ## run the benchmarks, or one of them, as in `make bench BENCH=mirrormaker`
	@for tool in kafka mirrormaker python applications go kcat; do sh tests/tools/$$tool.sh || exit; done
	@sh tests/tools/kroxylicious.sh || true
	$(CARGO) bench --locked --workspace --exclude verbatim-migration-simulation --features verbatim-tests/criterion --bench '$(BENCH)'

plot: ## draw the comparison with MirrorMaker 2 in docs/images
	@sh tests/tools/linters.sh
	target/tools/lint/bin/python tests/benches/plot.py

lint: setup ## check Rust, Python, shell scripts, documentation and the licenses of dependencies; warnings are errors
	@sh tests/tools/linters.sh
	@sh tests/tools/lint.sh
	target/tools/cargo-deny/bin/cargo-deny --locked check licenses bans sources
	target/tools/cargo-deny/bin/cargo-deny --locked $(RULES) check --allow license-exception-not-encountered licenses bans sources
	$(CARGO) fmt --all --check
	$(CLIPPY)
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(CHECKED) --no-deps
	$(CARGO) fmt $(RULES) --all --check
	$(CARGO) clippy $(NATIVE_RULES) --all-targets -- -D warnings

docs: quick ## rewrite the parts of the documentation that are generated from the program
	VERBATIM_UPDATE_DOCS=1 $(CARGO) test $(QUICK) --test broker --test suites -- tables_match_the_code readme::options the_demo_prints

book: ## the documentation as a searchable book, in target/book
	@PATH="$$PATH:$(CURDIR)/target/tools/mdbook/bin"; command -v mdbook >/dev/null \
		|| $(CARGO) install --root target/tools/mdbook --locked mdbook \
		|| { echo "make book needs mdbook, which could not be installed: install it from your distribution or https://github.com/rust-lang/mdBook/releases" >&2; exit 1; }; \
	mdbook build

# All packages contain the same program. Another one is packaged with `make package PROGRAM=target/release/verbatim`.
PROGRAM ?= target/portable/verbatim
PACKAGE = python3 packages/build.py $(PROGRAM) target/packages

package: $(PROGRAM) ## build all packages, in target/packages
	$(PACKAGE) binary wheel deb image

binary: $(PROGRAM) ## build an archive with the program, completions and man pages
	$(PACKAGE) binary

wheel: $(PROGRAM) ## build a Python wheel with the program
	$(PACKAGE) wheel

deb: $(PROGRAM) ## build a Debian package with the program and its services
	$(PACKAGE) deb

image: $(PROGRAM) ## build a container image
	$(PACKAGE) image

portable: setup ## build the program for all distributions of the last five years, in target/portable
	CARGO=$(CARGO) sh packages/portable.sh
	target/portable/verbatim module inspect bundled:json-schema
	target/portable/verbatim module inspect bundled:schema-registry

target/portable/verbatim: portable

clean: ## remove all build results and installed tools
	$(CARGO) clean
