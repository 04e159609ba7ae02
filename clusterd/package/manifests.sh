#!/usr/bin/env bash
# Prints the chart as plain manifests. Arguments go to `helm template`; without any, this is kubernetes.yaml.
set -euo pipefail
echo '# Generated from the chart by manifests.sh. docs/operations/kubernetes.md says how to use it.'
helm template clusterd "$(dirname "${BASH_SOURCE[0]}")/chart" "$@"
