# shellcheck shell=bash
# What the scripts that install things share.

export DEBIAN_FRONTEND=noninteractive

# Programs that take long to get are kept here, outside of the checkout. Not in root's home: PostgreSQL runs as another user.
if [ "$(id -u)" = 0 ]; then cache=/var/cache; else cache=${XDG_CACHE_HOME:-$HOME/.cache}; fi
cache=${CLUSTERD_TEST_CACHE:-$cache/clusterd-tests}

say() { printf '%s\n' "$*"; }
die() { say "CANNOT RUN: $*" >&2; exit 1; }
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

# Installs packages unless a command or file that they bring is there already.
apt_install() { # what-proves-it package...
  local proof=$1; shift
  { command -v "$proof" >/dev/null || [ -e "$proof" ]; } && return
  as_root apt-get update -qq >/dev/null 2>&1
  as_root apt-get install -y -qq --no-install-recommends "$@" >/dev/null 2>&1
  { command -v "$proof" >/dev/null || [ -e "$proof" ]; } || die "apt-get could not install $*"
}

# Fills $cache/NAME once per machine: the command gets that folder as its last argument. What an interrupted run has left is made again.
cached() { # name command...
  local folder=$cache/$1; shift
  [ ! -e "$folder/.complete" ] || return 0
  say "installing $folder"
  mkdir -p "$cache" && rm -rf "$folder" && "$@" "$folder" && touch "$folder/.complete" && return
  die "$folder could not be installed"
}

librdkafka_needs() {
  apt_install make make
  apt_install c++ g++
  apt_install pkg-config pkg-config
  pkg-config --exists openssl || apt_install /usr/include/openssl/ssl.h libssl-dev
}

helm_needs() {
  cached helm-4 micromamba create -q -y -c conda-forge kubernetes-helm=4.2 -p
  PATH=$cache/helm-4/bin:$PATH
}
