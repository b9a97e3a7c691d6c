# Runs .ci/run for each change. The release workflow calls this one with make release-check.
name: check
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
    inputs:
      command: {type: string, required: true}

permissions: {contents: read}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests use Debian 12's versions of Slurm, ClickHouse and Chromium. They need root with mounts, namespaces and
    # cgroups. The volumes allow overlay mounts, which cannot be stacked on the container's own.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns host --shm-size 2g
      volumes: [/tmp, /var/tmp]
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0} # the previous release is built from the history
      - uses: actions/setup-node@v6
        with: {node-version: 26}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Allow ordinary accounts to create user namespaces, for the comparison with Slurm
        run: f=/proc/sys/kernel/apparmor_restrict_unprivileged_userns; [ ! -e $f ] || echo 0 >$f
      - run: ${{ inputs.command || '.ci/run' }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: test-logs, path: bin/test-logs}
