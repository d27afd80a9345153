name: setup
description: Prepares a checkout for the scripts, and caches the packages and tools that they download.
inputs:
  cache:
    description: The name of the job's cache. Jobs that install different tools need different names.
    required: true
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # The images have an older Python.
    - run: |
        micromamba create -y -q -p "$RUNNER_TEMP/python" -c conda-forge python=3.15 pip
        echo "$RUNNER_TEMP/python/bin" >> "$GITHUB_PATH"
      shell: bash
    - name: Install a compiler for C23, which the container's GCC lacks
      if: runner.os == 'Linux'
      run: |
        micromamba create -y -q -p /opt/gcc -c conda-forge gcc=16 sysroot_linux-64=2.34
        ln -s /opt/gcc/bin/cc /usr/local/bin/cc
      shell: bash
    - run: git config --global --add safe.directory "$PWD"
      shell: bash
    - uses: actions/cache@v4
      with:
        path: |
          .tools
          ~/.bun/install/cache
        # These files pin the versions of the cached packages, tools and earlier releases.
        key: ${{ inputs.cache }}-${{ hashFiles('bun.lock', 'scripts/toolchain/*', 'scripts/nightly', 'scripts/properties', 'scripts/check-generated-clients/run', 'test/support/released.ts') }}
