# Runs one command as root on Debian 12, for the other workflows. The labs download their kernels, OVN and containerd
# with Debian's apt, and the BPF objects need Debian 12's clang.
name: debian
on:
  workflow_call:
    inputs:
      name:
        description: names the job, its cache and its logs
        type: string
        required: true
      command:
        type: string
        required: true
      cache:
        description: keep the compiled packages and programs for the next run
        type: boolean
        default: false
permissions:
  contents: read

jobs:
  run:
    name: ${{ inputs.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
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
    - uses: mamba-org/setup-micromamba@v2 # for the prebuilt programs of .ci/run
      with:
        init-shell: none
    - if: inputs.cache
      uses: actions/cache@v4
      with:
        path: |
          /root/.cache/go-build
          /root/.cache/picot
          /root/go/pkg/mod
        key: ${{ inputs.name }}-${{ hashFiles('**/*.sum', '.ci/run') }}
    - run: ${{ inputs.command }}
    - if: failure()
      uses: actions/upload-artifact@v4
      with:
        name: logs-${{ inputs.name }}
        path: bin/**/*.log
