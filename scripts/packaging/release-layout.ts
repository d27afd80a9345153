// The folders, names and timestamps that all release files share.

import { $ } from 'bun'
import { chmodSync, cpSync } from 'node:fs'
import { join } from 'node:path'
import type { Platform } from '../build.ts'

export const ROOT = join(import.meta.dir, '../..')
export const RELEASE_DIR = join(ROOT, 'dist/release')

/** The modification time of every packaged file, in seconds. It defaults to the commit time, so that builds repeat. */
export const SOURCE_DATE_EPOCH = Number(
  process.env['SOURCE_DATE_EPOCH'] ?? (await $`git log -1 --format=%ct`.cwd(ROOT).text()),
)
/** GNU tar flags that make an archive independent of the time and the directory order. */
export const REPRODUCIBLE_TAR_FLAGS = ['--sort=name', `--mtime=@${SOURCE_DATE_EPOCH}`, '--numeric-owner']

/** The file name that each shell expects for a completion script. */
export const COMPLETION_FILES = { bash: 'naru', zsh: '_naru', fish: 'naru.fish' }

export interface LinuxArchitecture {
  /** The name in Debian packages and OCI images. */
  readonly name: string
  /** The output of `uname -m`. */
  readonly machine: string
}

/** The platforms that get a Debian package and an image. */
export const LINUX_ARCHITECTURES: Partial<Record<Platform, LinuxArchitecture>> = {
  'linux-x64': { name: 'amd64', machine: 'x86_64' },
  'linux-arm64': { name: 'arm64', machine: 'aarch64' },
}

export interface PackageInputs {
  readonly platform: Platform
  readonly executable: string
  /** The folder that contains `COMPLETION_FILES`. */
  readonly completions: string
  /** A temporary folder for this platform. */
  readonly staging: string
}

/** Copies a file, creates its parent folders, and sets a mode that does not depend on the checkout. */
export function installFile(from: string, to: string, mode = 0o644): void {
  cpSync(from, to)
  chmodSync(to, mode)
}
