# The commands of this project; `make help` lists them. All commands use the cargo profile `release` and build the whole
# workspace, so that dependencies are compiled only once: selecting a package would compile them again with other
# features. Tools other than Rust, make and a C compiler are installed in target/tools.

CARGO ?= cargo

# Tests spend half of their time waiting for other programs.
TEST_THREADS ?= $(shell expr 2 \* $$(getconf _NPROCESSORS_ONLN))

# The tests in the folders `tests` of guest/, host/compression, host/engine and host/log. They depend on few crates, so that
# after most changes they need not be compiled again.
FAST_TESTS = bindings codecs engine hostile properties records redact suite vectors

.DEFAULT_GOAL := help
.PHONY: help setup build demo demo-kafka test check tools soak bench lint book package portable binary wheel deb image clean

help: ## list the commands
	@sed -n 's/^\([a-z]*\):.*## /\1\t/p' Makefile | expand -t 12

setup: ## find or install a Rust compiler for the modules (wasm32)
	@sh tests/tools/wasm-compiler.sh

build: setup ## build the command target/release/verbatim
	$(CARGO) build --release --bin verbatim

demo: setup ## demonstrate the main features with temporary data
	$(CARGO) run --locked --profile quick --bin verbatim -- demo

demo-kafka: build ## migrate a topic between two Apache Kafka clusters on this machine; requires Java
	@sh tests/tools/kafka.sh
	@bash docs/examples/demo-kafka.sh

# The tools are installed during the compilation, because their installation does not use all cores.
test: setup ## run all tests, including those with real clients
	@$(MAKE) --no-print-directory tools & $(CARGO) test --locked --profile quick --workspace --no-run; status=$$?; wait; exit $$status
	RUST_TEST_THREADS=$(TEST_THREADS) $(CARGO) test --locked --profile quick --workspace --no-fail-fast

check: ## check formatting, run clippy and the fast tests; for use during development
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --profile quick --workspace --all-targets -- -D warnings
	$(CARGO) test --locked --profile quick --workspace --quiet $(FAST_TESTS:%=--test %)

tools: ## install the test tools (Apache Kafka, clients, their test suites, Prometheus); tests without their tool are skipped
	@for tool in kcat kafka python node go prometheus; do sh tests/tools/$$tool.sh || true; done
	@sh tests/tools/kafka-version.sh 3.7.2 || true
	@for suite in franz-go kafka-python; do sh tests/compat/$$suite.sh || true; done

soak: build tools ## run all tests, those with faults at their full length
	@sh tests/tools/chromium.sh || true
	@sh tests/tools/kafka-version.sh 3.8.1 3.9.1 4.0.0 4.1.0 4.2.0 4.3.0 || true
	VERBATIM_SOAK=1 $(CARGO) test --locked --profile quick --workspace --no-fail-fast -- --nocapture

bench: build ## run the benchmarks
	$(CARGO) bench --workspace --benches

lint: setup ## check formatting, clippy and documentation; warnings are errors
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --profile quick --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --profile quick --workspace --no-deps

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

deb: $(PROGRAM) ## build a Debian package with the program and a service
	$(PACKAGE) deb

image: $(PROGRAM) ## build a container image
	$(PACKAGE) image

portable: setup ## link the program for all distributions of the last five years, in target/portable
	CARGO=$(CARGO) sh packages/portable.sh

target/portable/verbatim: portable

clean: ## remove all build results and installed tools
	$(CARGO) clean
