// Finds the source lines to mutate, from paths or from the changes since a commit.

import { existsSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'

/** Lines count from 1, and a range includes both ends. */
type LineRange = readonly [first: number, last: number]
/** The lines to mutate in each file. Paths are relative to the checkout. */
export type Targets = Map<string, LineRange[]>

const WHOLE_FILE: LineRange = [1, Infinity]

/** Lists the files of a checkout that Git does not ignore, whether or not they are committed. */
export function listFiles(root: string): string[] {
  const paths = git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0')
  return [...new Set(paths)].filter((path) => path !== '' && existsSync(join(root, path))).sort()
}

/** Resolves arguments of the forms `FOLDER`, `FILE` and `FILE:10-20,35`. */
export function findNamedLines(root: string, args: readonly string[]): Targets {
  const sources = listFiles(root).filter(isMutable)
  const targets: Targets = new Map()
  for (const arg of args) {
    const [name, lines] = arg.split(/:(.*)/)
    const path = relative(root, resolve(root, name))
    const files = sources.filter((file) => file === path || (lines === undefined && file.startsWith(`${path}/`)))
    if (files.length === 0) throw new Error(`${arg} names no TypeScript file in src that runs outside a browser`)
    const ranges = lines?.split(',').map(parseRange) ?? [WHOLE_FILE]
    for (const file of files) targets.set(file, [...(targets.get(file) ?? []), ...ranges])
  }
  return targets
}

/** Returns the lines that were added or changed since the checkout diverged from `commit`, including uncommitted ones. */
export function findChangedLines(root: string, commit: string): Targets {
  const base = git(root, 'merge-base', '--end-of-options', commit, 'HEAD').trim()
  const diff = git(root, 'diff', '--unified=0', '--no-prefix', '--no-color', '--no-ext-diff', '-M', base, '--', 'src')
  const targets: Targets = new Map()
  for (const section of diff.split(/^diff --git /m)) {
    const file = /^\+\+\+ (.+)$/m.exec(section)?.[1]
    const ranges = [...section.matchAll(/^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm)]
      .map(([, first, count]): LineRange => [Number(first), Number(first) + Number(count ?? 1) - 1])
      .filter(([first, last]) => first <= last)
    if (file !== undefined && isMutable(file) && ranges.length > 0) targets.set(file, ranges)
  }
  const untracked = git(root, 'ls-files', '-z', '--others', '--exclude-standard').split('\0')
  for (const file of untracked.filter(isMutable)) targets.set(file, [WHOLE_FILE])
  return targets
}

function isMutable(file: string): boolean {
  return /^src\/.*(?<!\.d)\.ts$/.test(file) && !file.startsWith('src/edge/console/page/')
}

function parseRange(text: string): LineRange {
  const bounds = text.split('-').map(Number)
  const range: LineRange = [bounds[0], bounds.at(-1)!]
  if (!/^[1-9]\d*(-\d+)?$/.test(text) || range[1] < range[0]) {
    throw new Error(`"${text}" is not a line or a range of lines, such as 10-20`)
  }
  return range
}

function git(root: string, ...args: string[]): string {
  const { success, stdout, stderr } = Bun.spawnSync(['git', ...args], { cwd: root })
  if (!success) throw new Error(`git ${args[0]} failed: ${stderr.toString().trim()}`)
  return stdout.toString()
}
