# Puts the Bun version pinned in package.json on PATH, and installs it from npm into .tools if the machine does not have
# that version. The other scripts source this file. It changes the working directory to the repository root.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# Runs a command and prints its output only if it fails.
quietly() {
  local printed
  printed=$("$@" 2>&1) || { echo "$printed" >&2; return 1; }
}

# Takes `command package` pairs and installs the Debian package of each missing command. Does nothing without root and
# apt-get, in which case the tests that need a missing command report it or are skipped.
install_programs() {
  local pair command package missing=()
  for pair in "$@"; do
    read -r command package <<<"$pair"
    PATH=$PATH:/usr/sbin command -v "$command" >/dev/null || missing+=("$package")
  done
  [ ${#missing[@]} -gt 0 ] && command -v apt-get >/dev/null && [ "$(id -u)" = 0 ] || return 0
  # Prevent Debian from starting the installed services. The tests start them when needed.
  local policy=/usr/sbin/policy-rc.d ours=
  [ -e $policy ] || { printf '#!/bin/sh\nexit 101\n' >$policy && chmod +x $policy && ours=$policy; }
  local result=0
  quietly apt-get update -qq && DEBIAN_FRONTEND=noninteractive quietly apt-get install -qq -y --no-install-recommends "${missing[@]}" ||
    result=$?
  [ -z "$ours" ] || rm -f "$ours"
  return $result
}

# Takes `command package=version` pairs for programs that Debian does not package. Installs each missing command from
# conda-forge into .tools and adds it to PATH. Without micromamba, or if the download fails, the command stays missing.
install_conda_programs() {
  local pair command package prefix
  for pair in "$@"; do
    read -r command package <<<"$pair"
    ! command -v "$command" >/dev/null || continue
    prefix=$PWD/.tools/${package/=/-}
    [ -x "$prefix/bin/$command" ] || { command -v micromamba >/dev/null && quietly micromamba create -y -p "$prefix" -c conda-forge "$package"; } ||
      echo "$command is missing and could not be installed with micromamba" >&2
    export PATH=$PATH:$prefix/bin
  done
}

helm_program='helm kubernetes-helm=4.2.0'
sigtool_program='sigtool sigtool=0.1.3'

bun_version=$(sed -n 's/.*"packageManager": "bun@\([^"]*\)".*/\1/p' package.json)

# Prints the name of the npm package that contains the Bun executable for this platform. The `bun` package is not used,
# because it downloads the executable in an install script that npm may refuse to run.
bun_package() {
  local os cpu suffix=''
  case "$(uname -s)" in
    Linux) os=linux ;;
    Darwin) os=darwin ;;
    *) echo "no Bun for $(uname -s): install bun $bun_version by hand (https://bun.com)" >&2; exit 1 ;;
  esac
  case "$(uname -m)" in
    x86_64 | amd64) cpu=x64 ;;
    aarch64 | arm64) cpu=aarch64 ;;
    *) echo "no Bun for $(uname -m)" >&2; exit 1 ;;
  esac
  # musl's ldd exits with 1, which would fail a pipeline.
  if [ $os = linux ] && [[ $(ldd --version 2>&1) == *musl* ]]; then suffix=-musl; fi
  echo "@oven/bun-$os-$cpu$suffix"
}

if [ "$(bun --version 2>/dev/null || true)" != "$bun_version" ]; then
  tools="$PWD/.tools/bun-$bun_version"
  if [ ! -x "$tools/bun" ]; then
    package=$(bun_package)
    echo "installing Bun $bun_version ($package)" >&2
    quietly npm install --prefix "$tools" --no-save --no-audit --no-fund --ignore-scripts --loglevel=error "$package@$bun_version"
    # npm verified the package against the registry's hash. Check that this is also the hash pinned in bun.hashes.
    hash=$(sed -n "s|^$package@$bun_version ||p" scripts/toolchain/bun.hashes)
    if [ -z "$hash" ] || ! grep -qF "$hash" "$tools/node_modules/.package-lock.json"; then
      rm -rf "$tools"
      echo "$package@$bun_version is not the one of scripts/toolchain/bun.hashes" >&2
      exit 1
    fi
    ln -sf "node_modules/$package/bin/bun" "$tools/bun"
  fi
  export PATH="$tools:$PATH"
fi

bun install --frozen-lockfile --silent
