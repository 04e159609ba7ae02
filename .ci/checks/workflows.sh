# shellcheck shell=bash
# The workflows for GitHub are valid, and their scripts pass shellcheck.

check_workflows() {
  local tools=${cache:?}/actionlint-1.7
  cached actionlint-1.7 micromamba create -q -y -c conda-forge actionlint=1.7 shellcheck -p
  PATH=$tools/bin:$PATH actionlint .github/workflows/*.yml
}
