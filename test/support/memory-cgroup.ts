// A Linux control group with a memory limit, in which a test can run a process. The group is a child of this process's
// own group. With cgroup v2, set NARU_CGROUP to the directory of a group that delegates the memory controller.

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

function parentDirectory(): string {
  const membership = readFileSync('/proc/self/cgroup', 'utf8')
  const v1 = /^\d+:memory:(.*)$/m.exec(membership)?.[1]
  const own =
    v1 === undefined ? join('/sys/fs/cgroup', /^0::(.*)$/m.exec(membership)![1]) : join('/sys/fs/cgroup/memory', v1)
  return process.env['NARU_CGROUP'] ?? own
}

export class MemoryCgroup {
  readonly #directory = join(parentDirectory(), `naru-test-${crypto.randomUUID()}`)
  readonly #isV1: boolean

  /** Throws if the host does not allow the group. */
  constructor(bytesMax: number) {
    mkdirSync(this.#directory)
    this.#isV1 = existsSync(join(this.#directory, 'memory.limit_in_bytes'))
    try {
      this.#write(this.#isV1 ? 'memory.limit_in_bytes' : 'memory.max', bytesMax)
      const swap = this.#isV1 ? 'memory.swappiness' : 'memory.swap.max'
      if (existsSync(join(this.#directory, swap))) this.#write(swap, 0)
    } catch (error) {
      this.remove()
      throw error
    }
  }

  static isAvailable(): boolean {
    try {
      new MemoryCgroup(1 << 30).remove()
      return true
    } catch {
      return false
    }
  }

  /** Writes a script to `path` that runs `program` in the group, with the script's arguments and process id. */
  writeLauncher(path: string, program: string): void {
    writeFileSync(path, `#!/bin/sh\necho $$ > '${this.#directory}/cgroup.procs' && exec '${program}' "$@"\n`, {
      mode: 0o755,
    })
  }

  /** Removes the group, whose processes must have ended. */
  remove(): void {
    rmdirSync(this.#directory)
  }

  #write(name: string, value: number): void {
    writeFileSync(join(this.#directory, name), String(value), { flag: 'r+' })
  }
}
