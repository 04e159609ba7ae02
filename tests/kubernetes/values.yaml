# Small enough for two cores. There are no control groups here from which a node could learn its memory limit.
image: {repository: localhost/clusterd, tag: current}
labels: {team: test}
core:
  resources:
    requests: {cpu: 50m, memory: 256Mi}
  drainSeconds: 3
  extraArgs: [--memory-limit=1GB]
pool:
  sizes:
    small: {cpu: 0.05, memory: 1GB, disk: 1GB}
    wide: {processes: 2, cpu: 0.05, memory: 1GB, disk: 1GB}
    huge: {cpu: 0.05, memory: 64TB}
