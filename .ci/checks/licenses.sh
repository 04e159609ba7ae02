# shellcheck shell=bash
# The dependencies keep to deny.toml. Advisories are left out: they change without a commit.

check_licenses() {
  cached cargo-deny-0.19 micromamba create -q -y -c conda-forge cargo-deny=0.19 -p
  "${cache:?}/cargo-deny-0.19/bin/cargo-deny" --workspace --all-features --locked check licenses bans sources
}
