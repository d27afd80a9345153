// Hashes the files on which the result of a unit depends.

import { execFileSync } from 'node:child_process'
import { readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'

const RELATIVE_PATH = /'(\.\.?\/[^'\n]+)'/g

/** The files of a checkout at one moment, including uncommitted ones. */
export class InputSnapshot {
  readonly #files = new Map<string, { digest: string; references: string[] }>()

  constructor(root: string) {
    const list = ['ls-files', '-z', '--cached', '--others', '--exclude-standard']
    for (const path of execFileSync('git', list, { cwd: root, encoding: 'utf8' }).split('\0')) {
      if (statSync(join(root, path), { throwIfNoEntry: false })?.isFile() !== true) continue
      const content = readFileSync(join(root, path))
      const matches = /^test\/.*\.ts$/.test(path) ? [...content.toString().matchAll(RELATIVE_PATH)] : []
      const references = matches.map(([, to]) => join(dirname(path), to))
      this.#files.set(path, { digest: Bun.SHA256.hash(content, 'hex'), references })
    }
  }

  /** Hashes `facts`, the files at or below `inputs`, and the files that their tests name by a relative path. */
  hash(inputs: readonly string[], facts: readonly string[]): string {
    const paths = new Set(inputs.flatMap((input) => this.#expand(input)))
    for (const path of paths)
      for (const reference of this.#files.get(path)!.references) if (this.#files.has(reference)) paths.add(reference)
    const digests = [...paths].sort().map((path) => [path, this.#files.get(path)!.digest])
    return Bun.SHA256.hash(JSON.stringify([facts, digests]), 'hex')
  }

  #expand(input: string): string[] {
    const paths = [...this.#files.keys()].filter((path) => path === input || path.startsWith(`${input}/`))
    if (paths.length === 0) throw new Error(`the input ${input} does not exist`)
    return paths
  }
}
