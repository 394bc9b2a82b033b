# Runs the groups of one kind in .ci/groups, each in a job of its own, as root on Debian 12. The labs download their kernels,
# OVN and containerd with Debian's apt, and the BPF objects need Debian 12's clang.
name: groups
on:
  workflow_call:
    inputs:
      kind:
        description: ci or release
        type: string
        required: true
permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      groups: ${{ steps.list.outputs.groups }}
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - id: list
      run: |
        groups=$(.ci/run --list ${{ inputs.kind }})
        echo "groups=$(jq -Rnc '[inputs]' <<<"$groups")" >>"$GITHUB_OUTPUT"

  run:
    name: ${{ matrix.group }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.list.outputs.groups) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120 # the group may first have to compile its programs
    container:
      image: golang:1.27-bookworm
      # The tests create namespaces and load XDP programs, and --init collects their ended processes. The lab's
      # kubelets create cgroups. Its overlay mounts need directories that are not on the container's own overlay.
      options: --privileged --init --cgroupns=host --volume /tmp --volume /var/tmp
    env: # the directories that make uses when root works in another user's checkout (scripts/root-shell)
      HOME: /root
      GOPATH: /root/go
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
        fetch-depth: 0 # for scripts/previous-release
    - run: git config --global --add safe.directory "$PWD" # the checkout belongs to the runner's user
    - uses: mamba-org/setup-micromamba@v2 # for the prebuilt programs of .ci/run
      with:
        init-shell: none
    - if: inputs.kind == 'ci'
      uses: actions/cache@v4
      with:
        path: |
          /root/.cache/go-build
          /root/.cache/picot
          /root/go/pkg/mod
        key: ${{ matrix.group }}-${{ hashFiles('**/*.sum', '.ci/run') }}
    - run: .ci/run ${{ matrix.group }}
    - if: failure()
      uses: actions/upload-artifact@v4
      with:
        name: logs-${{ matrix.group }}
        path: bin/**/*.log
