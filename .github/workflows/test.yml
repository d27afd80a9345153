name: test
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [static, unit, cluster, other, openapi]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The script installs Debian packages as root, and some tests create namespaces and mount small disks.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: test-${{ matrix.part }}
      - run: ./scripts/test --full --part ${{ matrix.part }}
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    # macOS is a platform for development only, so a failure here does not block a change.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: test-macos
      - uses: actions/setup-node@v4
        with:
          node-version-file: package.json
      # macOS has only one loopback address by default. The tests that need a second one are otherwise skipped.
      - run: sudo ifconfig lo0 alias 127.0.0.2
      - run: ./scripts/test
