# `make verify` has the checks that need no other server; it edits nothing. `make fix` edits. The gate for a change is .ci/run.
.PHONY: verify fix

verify:
	cargo fmt --all -- --check
	cargo clippy --workspace --all-targets -- -D warnings
	cargo test --workspace -- --include-ignored --skip planted
	cargo test --workspace --test sim -- --include-ignored --skip planted
	cargo test --workspace --bin jepsen --bin bench
	RUSTDOCFLAGS='-D warnings' cargo doc --no-deps --workspace

fix:
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
