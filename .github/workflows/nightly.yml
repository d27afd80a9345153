name: nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: echo "suites=$(./scripts/nightly --list | jq -Rnc '[inputs]')" >> "$GITHUB_OUTPUT"
  suite:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: nightly-${{ matrix.suite }}
      - name: Install the compilers for the generated clients, the Go examples and the second S3 server
        if: contains(fromJSON('["generated", "archive", "languages", "sqs", "kafka", "large_records"]'), matrix.suite)
        run: |
          micromamba create -y -q -p /opt/compilers -c conda-forge go-nocgo maven openjdk rust
          echo /opt/compilers/bin >> "$GITHUB_PATH"
      - name: Install the Python of Quix Streams
        if: matrix.suite == 'kafka'
        run: |
          version=$(cat test/nightly/kafka/.python-version)
          micromamba create -y -q -p /opt/quix-python -c conda-forge "python=$version"
          ln -s "/opt/quix-python/bin/python$version" /usr/local/bin
      - run: ./scripts/nightly ${{ matrix.suite }}
